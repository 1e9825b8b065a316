{{- $monitoring := .Values.monitoring }}
{{- $labels := merge (include "tidemark.labels" . | fromYaml) $monitoring.labels }}
{{- if $monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels: {app: {{ .Release.Name }}}
  podMetricsEndpoints:
    - port: http
      interval: 15s
      relabelings:
        # The alerts select jobs whose name begins with tidemark, and take each for one cluster.
        - {targetLabel: job, replacement: "tidemark/{{ .Release.Namespace }}/{{ .Release.Name }}"}
        # A pod's address changes at every restart.
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- if .Values.tls.enabled }}
      {{- $login := $monitoring.secretName | default (print .Release.Name "-metrics") }}
      scheme: https
      tlsConfig:
        serverName: {{ .Release.Name }}-0.{{ include "tidemark.domain" . }} # all nodes have the same certificate
        ca:
          secret: {name: {{ include "tidemark.tlsSecret" . }}, key: ca.crt}
      basicAuth:
        username: {name: {{ $login }}, key: username}
        password: {name: {{ $login }}, key: password}
      {{- end }}
{{- end }}
{{- if $monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec: {{- .Files.Get "grafana/alerts.yaml" | required "the chart lacks grafana/alerts.yaml" | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-dashboard
  labels: {{- merge (dict "grafana_dashboard" "1") $labels | toYaml | nindent 4 }}
data:
  tidemark.json: | {{- .Files.Get "grafana/tidemark.json" | required "the chart lacks grafana/tidemark.json" | nindent 4 }}
{{- end }}
