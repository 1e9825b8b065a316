# Objects are named after the release, written NAME below.

# Build it from the Dockerfile, and push it to a registry that the cluster can read.
image: tidemark:0.12.0
imagePullSecrets: []

replicas: 3

# The bucket of tables, object topics and tiered topics, such as s3://my-bucket. Without one there are only disk topics.
store: ""

# A faster bucket for the write-ahead log alone, such as s3://my-wal--use1-az4--x-s3. Without one the log is in the store.
walStore: ""

# An optional Secret whose keys become the nodes' environment: AWS_ACCESS_KEY_ID and the like, or secret TIDEMARK_* settings.
# The default is NAME-store.
envSecret: ""

# Further settings of the server, as in its YAML file; `tidemark config` lists them.
settings: {}

# With true, every topic is kept in the store, and the data directory is an emptyDir. It cannot be changed later.
diskless: false

# The data volume of each node, unless diskless. Kubernetes refuses to change it later.
volume:
  size: 100Gi
  storageClass: ""

etcd:
  # The first 1, 3 or 5 pods run etcd.
  voters: 3
  # etcd has a volume of its own, also when diskless.
  volume:
    size: 4Gi
    storageClass: ""
  # An outside etcd instead, such as etcds://etcd-0.etcd:2379,etcd-1.etcd:2379,etcd-2.etcd:2379/prod.
  url: ""
  # The Secret with etcd's ca.crt, and the nodes' tls.crt and tls.key for it. Whoever has it has full access to the cluster.
  # For the embedded etcd the default is NAME-etcd, from tls.source.
  secretName: ""

tls:
  # With false, the listeners have no TLS, logins or ACLs. The embedded etcd still has its certificates.
  enabled: true
  # Who makes the Secrets NAME-tls and NAME-etcd: helm, cert-manager, or secret if you do.
  source: helm
  # A Secret of your own for the listeners, with tls.crt, tls.key and ca.crt.
  secretName: ""
  # With cert-manager, the issuer of the listeners' certificate, as name and kind. By default the chart makes an authority.
  issuerRef: {}
  # Further names in the listeners' certificate.
  extraNames: []

admin:
  # A Secret whose key "password" is the first password of the user admin. By default Helm generates NAME-admin.
  secretName: ""

# With true, PostgreSQL clients connect to port 9432 of the Services. Most of their statements need `settings: {sql: true}` too.
postgres: false

# With a domain, clients outside Kubernetes reach each node at NAME-INDEX.DOMAIN through a Service of its own.
external:
  domain: ""
  type: LoadBalancer
  annotations: {}
  loadBalancerSourceRanges: []

monitoring:
  # A PodMonitor for the Prometheus Operator.
  podMonitor: false
  # The Secret with the username and password that Prometheus logs in with. The default is NAME-metrics.
  secretName: ""
  # A PrometheusRule with the alerts. They cover every cluster that a Prometheus scrapes, so one release is enough.
  rules: false
  # A ConfigMap with the dashboard, labelled for Grafana's sidecar.
  dashboard: false
  # The labels by which your Prometheus selects monitors and rules.
  labels: {}

# With true, pods run etcd but no server, for `tidemark recover` and `tidemark restore`.
maintenance: false

# The memory limit covers the server and its SQL workers.
resources:
  requests: {cpu: "1", memory: 4Gi}
  limits: {memory: 4Gi}

# With false, several pods may share a machine, and fail together.
onePerMachine: true
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}

# With that of the container, what the restricted Pod Security Standard requires. Where the platform assigns ids, as OpenShift does,
# set the three to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# Further files for the server, such as the private authority of a store, as in a pod's volumes and a container's volumeMounts.
extraVolumes: []
extraVolumeMounts: []

networkPolicy:
  # A NetworkPolicy that opens etcd's ports only to the nodes.
  enabled: true
  # Who reaches the other ports, as in the `from` of an ingress rule. Empty means everyone.
  clients: []

# For a cloud's workload identity.
serviceAccount:
  annotations: {}
