{{- define "tidemark.labels" -}}
app: {{ .Release.Name }}
app.kubernetes.io/name: tidemark
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* The domain of the pods' stable names. */}}
{{- define "tidemark.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "tidemark.tlsSecret" -}}
{{ .Values.tls.secretName | default (print .Release.Name "-tls") }}
{{- end }}

{{/* Empty for an outside etcd without certificates. */}}
{{- define "tidemark.etcdSecret" -}}
{{ .Values.etcd.secretName | default (ternary (print .Release.Name "-etcd") "" (empty .Values.etcd.url)) }}
{{- end }}

{{- define "tidemark.adminSecret" -}}
{{ .Values.admin.secretName | default (print .Release.Name "-admin") }}
{{- end }}

{{/* The certificates that tls.source has to make, as YAML: for each Secret, the names that it covers. */}}
{{- define "tidemark.certificates" -}}
{{- $name := .Release.Name }}
{{- $pods := print "*." (include "tidemark.domain" .) }}
{{- if and .Values.tls.enabled (not .Values.tls.secretName) }}
{{- $service := print $name "." .Release.Namespace }}
{{- $names := list $pods (print $pods ".cluster.local") $name $service (print $service ".svc") (print $service ".svc.cluster.local") }}
{{- with .Values.external.domain }}
{{- $names = append $names (print "*." .) }}
{{- end }}
{{ $name }}-tls: {{ concat $names .Values.tls.extraNames | toJson }}
{{- end }}
{{- if not (or .Values.etcd.url .Values.etcd.secretName) }}
{{ $name }}-etcd: {{ list $pods | toJson }}
{{- end }}
{{- end }}

{{/* The server's settings file: what is the same on all nodes. */}}
{{- define "tidemark.settings" -}}
{{- $own := dict }}
{{- with .Values.store }}
{{- $_ := set $own "store" . }}
{{- end }}
{{- with .Values.walStore }}
{{- $_ := set $own "wal-store" . }}
{{- end }}
{{- if .Values.diskless }}
{{- $_ := set $own "diskless" true }}
{{- end }}
{{- if .Values.etcd.url }}
{{- $_ := set $own "meta-url" .Values.etcd.url }}
{{- else }}
{{- $voters := list }}
{{- range until (int .Values.etcd.voters) }}
{{- $voters = append $voters (printf "%d=%s-%d.%s:2379" . $.Release.Name . (include "tidemark.domain" $)) }}
{{- end }}
{{- $_ := merge $own (dict "etcd-voters" $voters "etcd-dir" "/etcd/data") }}
{{- end }}
{{- if include "tidemark.etcdSecret" . }}
{{- $_ := merge $own (dict "meta-cacert" "/etc/tidemark/etcd/ca.crt" "meta-cert" "/etc/tidemark/etcd/tls.crt" "meta-key" "/etc/tidemark/etcd/tls.key") }}
{{- end }}
{{- $protocol := "" }}
{{- if .Values.tls.enabled }}
{{- $protocol = "SASL_SSL://" }}
{{- $_ := merge $own (dict "tls-cert" "/etc/tidemark/tls/tls.crt" "tls-key" "/etc/tidemark/tls/tls.key") }}
{{- end }}
{{- $kafka := list (print $protocol "0.0.0.0:9092") }}
{{- if .Values.external.domain }}
{{- $kafka = append $kafka (print $protocol "0.0.0.0:9094") }}
{{- end }}
{{- $_ := merge $own (dict "kafka-listen" $kafka "flight-listen" (print $protocol "0.0.0.0:9123") "http-listen" (print $protocol "0.0.0.0:9180")) }}
{{- if .Values.postgres }}
{{- $_ := set $own "postgres-listen" (print $protocol "0.0.0.0:9432") }}
{{- end }}
{{- $defaults := dict }}
{{- if and (not .Values.diskless) (ge (int .Values.replicas) 3) }}
{{- $defaults = dict "topic-default" (dict "min.insync.replicas" 2) }}
{{- end }}
{{- toYaml (mergeOverwrite $defaults (deepCopy .Values.settings) $own) }}
{{- end }}

{{- define "tidemark.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .storageClass }}
storageClassName: {{ . | quote }}
{{- end }}
resources:
  requests: {storage: {{ .size | quote }}}
{{- end }}
