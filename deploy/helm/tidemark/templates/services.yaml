apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "tidemark.labels" . | nindent 4 }}
spec:
  selector: {app: {{ .Release.Name }}}
  ports:
    - {name: kafka, port: 9092}
    - {name: flight, port: 9123}
    {{- if $.Values.postgres }}
    - {name: postgres, port: 9432}
    {{- end }}
    - {name: http, port: 9180}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- include "tidemark.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes reach each other while they start and stop
  selector: {app: {{ .Release.Name }}}
  ports:
    - {name: kafka, port: 9092}
    - {name: flight, port: 9123}
    {{- if $.Values.postgres }}
    - {name: postgres, port: 9432}
    {{- end }}
{{- if .Values.external.domain }}
{{- range until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" $.Release.Name . }}
{{- $record := dict "external-dns.alpha.kubernetes.io/hostname" (print $pod "." $.Values.external.domain) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
  annotations: {{- merge $record $.Values.external.annotations | toYaml | nindent 4 }}
spec:
  type: {{ $.Values.external.type }}
  {{- with $.Values.external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  publishNotReadyAddresses: true # a node whose replicas are catching up still leads others
  selector: {statefulset.kubernetes.io/pod-name: {{ $pod }}}
  ports:
    - {name: kafka, port: 9094}
    - {name: flight, port: 9123}
    {{- if $.Values.postgres }}
    - {name: postgres, port: 9432}
    {{- end }}
    - {name: http, port: 9180}
{{- end }}
{{- end }}
