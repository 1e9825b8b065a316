{{- $name := .Release.Name }}
{{- $v := .Values }}
{{- $host := print "$(POD)." (include "tidemark.domain" .) }}
{{- $outside := print "$(POD)." $v.external.domain }}
{{- $etcdSecret := include "tidemark.etcdSecret" . }}
{{- $scheme := ternary "HTTPS" "HTTP" $v.tls.enabled -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "tidemark.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ ternary $v.etcd.voters $v.replicas $v.maintenance }}
  podManagementPolicy: Parallel # no pod is ready before a majority runs
  minReadySeconds: 10 # time for clients to find a restarted node before the next one stops
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels: {{- merge (include "tidemark.labels" . | fromYaml) $v.podLabels | toYaml | nindent 8 }}
      annotations: {{- merge (dict "checksum/settings" (include "tidemark.settings" . | sha256sum)) $v.podAnnotations | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext: {{- toYaml $v.podSecurityContext | nindent 8 }}
      {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
      {{- with get $v $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      {{- if $v.onePerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: {{ $name }}}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: {{ $name }}}
      containers:
        - name: tidemark
          image: {{ $v.image | quote }}
          args: {{ ternary "[etcd, run]" "[serve]" $v.maintenance }}
          # Settings are not in args, so that the commands of `kubectl exec` have them too.
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: TIDEMARK_NODE_ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: TIDEMARK_BROKER_RACK # Kubernetes gives pods this label from 1.35; without it the node has no rack
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            - {name: TIDEMARK_CONFIG, value: /etc/tidemark/settings/tidemark.yaml}
            - {name: TIDEMARK_INSECURE_LISTEN, value: "{{ not $v.tls.enabled }}"}
            {{- if $v.external.domain }}
            - {name: TIDEMARK_KAFKA_ADVERTISE, value: "{{ $host }}:9092,{{ $outside }}:9094"}
            - {name: TIDEMARK_FLIGHT_ADVERTISE, value: "{{ $outside }}:9123"}
            {{- else }}
            - {name: TIDEMARK_KAFKA_ADVERTISE, value: "{{ $host }}:9092"}
            - {name: TIDEMARK_FLIGHT_ADVERTISE, value: "{{ $host }}:9123"}
            {{- end }}
            {{- if $v.tls.enabled }}
            - name: TIDEMARK_CLIENT_PASSWORD
              valueFrom:
                secretKeyRef: {name: {{ include "tidemark.adminSecret" . }}, key: password}
            - {name: TIDEMARK_BOOTSTRAP_USER, value: "admin:$(TIDEMARK_CLIENT_PASSWORD)"}
            - {name: TIDEMARK_CLIENT_USER, value: admin}
            - {name: TIDEMARK_CLIENT_CA, value: /etc/tidemark/tls/ca.crt}
            {{- end }}
            - {name: TIDEMARK_SERVER, value: "{{ $host }}:9092"}
            - {name: TIDEMARK_FLIGHT, value: "{{ $host }}:9123"}
          envFrom:
            - secretRef: {name: {{ $v.envSecret | default (print $name "-store") }}, optional: {{ empty $v.envSecret }}}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: flight, containerPort: 9123}
            {{- if $v.postgres }}
            - {name: postgres, containerPort: 9432}
            {{- end }}
            - {name: http, containerPort: 9180}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          {{- if $v.maintenance }}
          readinessProbe: # a voter opens this port once it has a quorum
            tcpSocket: {port: 2379}
            periodSeconds: 5
          {{- else }}
          readinessProbe: # a rollout or an eviction waits while this node's replicas are out of sync
            httpGet: {path: /insync, port: 9180, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: 9180, scheme: {{ $scheme }}}
            timeoutSeconds: 5
            failureThreshold: 6
          {{- end }}
          resources: {{- toYaml $v.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: settings, mountPath: /etc/tidemark/settings, readOnly: true}
            {{- if $v.tls.enabled }}
            - {name: tls, mountPath: /etc/tidemark/tls, readOnly: true}
            {{- end }}
            {{- if $etcdSecret }}
            - {name: etcd-tls, mountPath: /etc/tidemark/etcd, readOnly: true}
            {{- end }}
            {{- if not $v.etcd.url }}
            - {name: etcd, mountPath: /etcd}
            {{- end }}
            {{- range $v.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- range $v.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
        {{- if $v.diskless }}
        - {name: data, emptyDir: {}} # caches, which a node can lose at any time
        {{- end }}
        - {name: tmp, emptyDir: {}}
        - name: settings
          configMap: {name: {{ $name }}}
        {{- if $v.tls.enabled }}
        - name: tls
          secret: {secretName: {{ include "tidemark.tlsSecret" . }}, defaultMode: 288} # 0440
        {{- end }}
        {{- if $etcdSecret }}
        - name: etcd-tls
          secret: {secretName: {{ $etcdSecret }}, defaultMode: 288}
        {{- end }}
  {{- if not (and $v.diskless $v.etcd.url) }}
  volumeClaimTemplates:
    {{- if not $v.diskless }}
    - metadata: {name: data}
      spec: {{- include "tidemark.claim" $v.volume | nindent 8 }}
    {{- end }}
    {{- if not $v.etcd.url }}
    - metadata: {name: etcd}
      spec: {{- include "tidemark.claim" $v.etcd.volume | nindent 8 }}
    {{- end }}
  {{- end }}
