{{- /* Refuses values that could not work, or would have no effect. */}}
{{- $v := .Values }}
{{- if or (gt (len .Release.Name) 45) (not (regexMatch "^[a-z][a-z0-9-]*$" .Release.Name)) }}
{{- fail "the release's name becomes a host name: use at most 45 letters, digits and dashes, beginning with a letter" }}
{{- end }}
{{- if and $v.walStore (not $v.store) }}
{{- fail "walStore needs a store" }}
{{- end }}
{{- if and $v.diskless (not $v.store) }}
{{- fail "diskless needs a store" }}
{{- end }}
{{- if and (not $v.etcd.url) (gt (int $v.etcd.voters) (int $v.replicas)) }}
{{- fail "etcd.voters is more than replicas" }}
{{- end }}
{{- if and $v.external.domain (not $v.tls.enabled) }}
{{- fail "external.domain needs tls.enabled: anybody who reached a node would have full access" }}
{{- end }}
{{- if and $v.tls.issuerRef (ne $v.tls.source "cert-manager") }}
{{- fail "tls.issuerRef needs tls.source=cert-manager" }}
{{- end }}
{{- if and (or $v.tls.issuerRef $v.tls.extraNames) (or $v.tls.secretName (not $v.tls.enabled) (eq $v.tls.source "secret")) }}
{{- fail "tls.issuerRef and tls.extraNames have no effect, because the chart makes no certificate for the listeners" }}
{{- end }}
{{- if and $v.tls.enabled (eq (include "tidemark.tlsSecret" .) (include "tidemark.etcdSecret" .)) }}
{{- fail "etcd needs a Secret and an authority of its own: any certificate from it gives full access" }}
{{- end }}
{{- if and $v.maintenance $v.etcd.url }}
{{- fail "maintenance runs only the embedded etcd; with an outside one, scale the StatefulSet to 0" }}
{{- end }}
{{- $managed := list "node.id" "data-dir" "store" "wal-store" "diskless" "broker.rack" "bootstrap-user" "insecure-listen" "listen-host" "tls-cert" "tls-key" }}
{{- $managed = concat $managed (list "kafka-listen" "kafka-advertise" "flight-listen" "flight-advertise" "postgres-listen" "http-listen") }}
{{- $managed = concat $managed (list "etcd-voters" "etcd-dir" "meta-url" "meta-cacert" "meta-cert" "meta-key") }}
{{- range $managed }}
{{- if hasKey $v.settings . }}
{{- fail (printf "settings has %s, which the chart derives from its other values" .) }}
{{- end }}
{{- end }}
