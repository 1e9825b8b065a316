{{- if eq .Values.tls.source "cert-manager" }}
{{- range $secret, $names := include "tidemark.certificates" . | fromYaml }}
{{- $forEtcd := eq $secret (print $.Release.Name "-etcd") }}
{{- /* Any certificate from etcd's authority gives full access, so that is never the user's issuer. */}}
{{- $issuer := ternary dict $.Values.tls.issuerRef $forEtcd }}
{{- if not $issuer }}
{{- $issuer = dict "kind" "Issuer" "name" (print $secret "-ca") }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $secret }}-self-signed
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $secret }}-ca
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
spec:
  isCA: true
  commonName: {{ $secret }}
  secretName: {{ $secret }}-ca
  duration: 175200h # twenty years
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
  issuerRef: {kind: Issuer, name: {{ $secret }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $secret }}-ca
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
spec:
  ca: {secretName: {{ $secret }}-ca}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $secret }}
  labels: {{- include "tidemark.labels" $ | nindent 4 }}
spec:
  secretName: {{ $secret }}
  dnsNames: {{- toYaml $names | nindent 4 }}
  usages: [digital signature, server auth{{ if $forEtcd }}, client auth{{ end }}]
  privateKey: {algorithm: ECDSA}
  issuerRef: {{- toYaml $issuer | nindent 4 }}
{{- end }}
{{- end }}
