# Three nodes for Kubernetes 1.28 or later. Set the image, etcd and the bucket, and put the bucket's AWS_* variables into the
# secret tidemark-store. Clients use tidemark:9092 and tidemark:9123. The listeners are open: see docs/security.md.
apiVersion: v1
kind: Service
metadata: {name: tidemark}
spec:
  selector: {app: tidemark}
  ports:
    - {name: kafka, port: 9092}
    - {name: flight, port: 9123}
    - {name: http, port: 9180}
---
apiVersion: v1
kind: Service
metadata: {name: tidemark-nodes}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes reach each other while they start and stop
  selector: {app: tidemark}
  ports:
    - {name: kafka, port: 9092}
    - {name: flight, port: 9123}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: tidemark}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: tidemark}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: tidemark}
spec:
  serviceName: tidemark-nodes
  replicas: 3
  podManagementPolicy: Parallel
  minReadySeconds: 10 # time for clients to find a restarted node before the next one stops
  selector:
    matchLabels: {app: tidemark}
  template:
    metadata:
      labels: {app: tidemark}
    spec:
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext: # with that of the container, what the restricted Pod Security Standard requires
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: tidemark}
      containers:
        - name: tidemark
          image: tidemark # built from the Dockerfile
          args:
            - serve
            - --node.id=$(INDEX)
            - --meta-url=etcd://etcd:2379/prod
            - --store=s3://my-bucket
            - --kafka-advertise=tidemark-$(INDEX).tidemark-nodes.$(NAMESPACE).svc:9092
            - --flight-advertise=tidemark-$(INDEX).tidemark-nodes.$(NAMESPACE).svc:9123
            - --topic-default=min.insync.replicas=2
          env:
            - name: INDEX
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
          envFrom:
            - secretRef: {name: tidemark-store, optional: true}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          readinessProbe: # a rollout or an eviction waits while this node's replicas are out of sync
            httpGet: {path: /insync, port: 9180}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: 9180}
            failureThreshold: 6
          resources:
            requests: {cpu: "1", memory: 4Gi}
            limits: {memory: 4Gi}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
