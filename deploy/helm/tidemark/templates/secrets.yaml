{{- /* Authorities and the password are generated once, and outlive the release as its volumes do. */}}
{{- if and .Values.tls.enabled (not .Values.admin.secretName) }}
{{- $name := include "tidemark.adminSecret" . }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "tidemark.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
data:
  password: {{ lookup "v1" "Secret" .Release.Namespace $name | dig "data" "password" (randAlphaNum 32 | b64enc) }}
{{- end }}
{{- if eq .Values.tls.source "helm" }}
{{- range $secret, $names := include "tidemark.certificates" . | fromYaml }}
{{- $authority := dict }}
{{- with (lookup "v1" "Secret" $.Release.Namespace (print $secret "-ca")).data }}
{{- $authority = buildCustomCert (get . "tls.crt") (get . "tls.key") }}
{{- else }}
{{- $authority = genCA (print $secret " " (randAlphaNum 8)) 7300 }}
{{- end }}
{{- /* Every upgrade renews the certificate. Nodes read it without a restart. */}}
{{- $certificate := genSignedCert "Tidemark node" nil $names 730 $authority }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $secret }}-ca
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
data:
  tls.crt: {{ b64enc $authority.Cert }}
  tls.key: {{ b64enc $authority.Key }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $secret }}
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
data:
  ca.crt: {{ b64enc $authority.Cert }}
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
{{- end }}
{{- end }}
