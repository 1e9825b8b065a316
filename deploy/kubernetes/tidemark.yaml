# Three secured nodes with volumes, which run etcd themselves.
# Generated from the Helm chart by scripts/manifests.sh, for the namespace tidemark. Set the image and the store, and first create
# the Secrets tidemark-store, tidemark-admin, tidemark-tls and tidemark-etcd, as the manual's page on Kubernetes shows.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: tidemark
  labels:
    app: tidemark
    app.kubernetes.io/name: tidemark
    app.kubernetes.io/instance: tidemark
spec:
  podSelector:
    matchLabels: {app: tidemark}
  policyTypes: [Ingress]
  ingress:
    - from: # only nodes reach etcd
        - podSelector:
            matchLabels: {app: tidemark}
    - ports: # all but etcd's
        - {port: 1, endPort: 2378}
        - {port: 2381, endPort: 65535}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tidemark
  labels:
    app: tidemark
    app.kubernetes.io/name: tidemark
    app.kubernetes.io/instance: tidemark
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: tidemark}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: tidemark
  labels:
    app: tidemark
    app.kubernetes.io/name: tidemark
    app.kubernetes.io/instance: tidemark
automountServiceAccountToken: false
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: tidemark
  labels:
    app: tidemark
    app.kubernetes.io/name: tidemark
    app.kubernetes.io/instance: tidemark
data:
  tidemark.yaml: |
    etcd-dir: /etcd/data
    etcd-voters:
    - 0=tidemark-0.tidemark-nodes.tidemark.svc:2379
    - 1=tidemark-1.tidemark-nodes.tidemark.svc:2379
    - 2=tidemark-2.tidemark-nodes.tidemark.svc:2379
    flight-listen: SASL_SSL://0.0.0.0:9123
    http-listen: SASL_SSL://0.0.0.0:9180
    kafka-listen:
    - SASL_SSL://0.0.0.0:9092
    meta-cacert: /etc/tidemark/etcd/ca.crt
    meta-cert: /etc/tidemark/etcd/tls.crt
    meta-key: /etc/tidemark/etcd/tls.key
    store: s3://my-bucket
    tls-cert: /etc/tidemark/tls/tls.crt
    tls-key: /etc/tidemark/tls/tls.key
    topic-default:
      min.insync.replicas: 2
---
apiVersion: v1
kind: Service
metadata:
  name: tidemark
  labels:
    app: tidemark
    app.kubernetes.io/name: tidemark
    app.kubernetes.io/instance: tidemark
spec:
  selector: {app: tidemark}
  ports:
    - {name: kafka, port: 9092}
    - {name: flight, port: 9123}
    - {name: http, port: 9180}
---
apiVersion: v1
kind: Service
metadata:
  name: tidemark-nodes
  labels:
    app: tidemark
    app.kubernetes.io/name: tidemark
    app.kubernetes.io/instance: tidemark
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes reach each other while they start and stop
  selector: {app: tidemark}
  ports:
    - {name: kafka, port: 9092}
    - {name: flight, port: 9123}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tidemark
  labels:
    app: tidemark
    app.kubernetes.io/name: tidemark
    app.kubernetes.io/instance: tidemark
spec:
  serviceName: tidemark-nodes
  replicas: 3
  podManagementPolicy: Parallel # no pod is ready before a majority runs
  minReadySeconds: 10 # time for clients to find a restarted node before the next one stops
  selector:
    matchLabels: {app: tidemark}
  template:
    metadata:
      labels:
        app: tidemark
        app.kubernetes.io/instance: tidemark
        app.kubernetes.io/name: tidemark
      annotations:
        checksum/settings: 2f745e0a1fc9a08b27da34d77e0f87c97b30acabacadf47ae1bb87f856762765
    spec:
      serviceAccountName: tidemark
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: tidemark}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: tidemark}
      containers:
        - name: tidemark
          image: "tidemark:0.12.0"
          args: [serve]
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
            - {name: TIDEMARK_INSECURE_LISTEN, value: "false"}
            - {name: TIDEMARK_KAFKA_ADVERTISE, value: "$(POD).tidemark-nodes.tidemark.svc:9092"}
            - {name: TIDEMARK_FLIGHT_ADVERTISE, value: "$(POD).tidemark-nodes.tidemark.svc:9123"}
            - name: TIDEMARK_CLIENT_PASSWORD
              valueFrom:
                secretKeyRef: {name: tidemark-admin, key: password}
            - {name: TIDEMARK_BOOTSTRAP_USER, value: "admin:$(TIDEMARK_CLIENT_PASSWORD)"}
            - {name: TIDEMARK_CLIENT_USER, value: admin}
            - {name: TIDEMARK_CLIENT_CA, value: /etc/tidemark/tls/ca.crt}
            - {name: TIDEMARK_SERVER, value: "$(POD).tidemark-nodes.tidemark.svc:9092"}
            - {name: TIDEMARK_FLIGHT, value: "$(POD).tidemark-nodes.tidemark.svc:9123"}
          envFrom:
            - secretRef: {name: tidemark-store, optional: true}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: flight, containerPort: 9123}
            - {name: http, containerPort: 9180}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          readinessProbe: # a rollout or an eviction waits while this node's replicas are out of sync
            httpGet: {path: /insync, port: 9180, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: 9180, scheme: HTTPS}
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            limits:
              memory: 4Gi
            requests:
              cpu: "1"
              memory: 4Gi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: settings, mountPath: /etc/tidemark/settings, readOnly: true}
            - {name: tls, mountPath: /etc/tidemark/tls, readOnly: true}
            - {name: etcd-tls, mountPath: /etc/tidemark/etcd, readOnly: true}
            - {name: etcd, mountPath: /etcd}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: settings
          configMap: {name: tidemark}
        - name: tls
          secret: {secretName: tidemark-tls, defaultMode: 288} # 0440
        - name: etcd-tls
          secret: {secretName: tidemark-etcd, defaultMode: 288}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: "100Gi"}
    - metadata: {name: etcd}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: "4Gi"}
