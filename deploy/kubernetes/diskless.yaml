# Three nodes without persistent volumes: topics, groups and transactions are in the bucket. Use it instead of tidemark.yaml, for a
# new cluster on Kubernetes 1.28 or later. Set the image, etcd and the bucket, and put the bucket's AWS_* variables into the secret
# tidemark-store. Clients use tidemark:9092 and tidemark:9123. The listeners are open: see docs/security.md.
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
kind: StatefulSet # for the stable ids and names of its pods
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
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: tidemark}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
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
            - --diskless=true
          env:
            - name: INDEX
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: TIDEMARK_BROKER_RACK # Kubernetes gives pods this label from 1.35; without it the node has no rack
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
          envFrom:
            - secretRef: {name: tidemark-store, optional: true}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          readinessProbe:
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
      volumes:
        - name: data # caches, which a node can lose at any time
          emptyDir: {}
