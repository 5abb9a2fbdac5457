image:
  # Required. Build deploy/Dockerfile, and push it to your registry. It has no tag or digest.
  repository: ""
  # The default is the chart's appVersion.
  tag: ""
  # Pins the image, such as sha256:0123...
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The number of nodes. Pod NAME-N has the node id N. Decommission a node before you remove it.
replicas: 3
# The first pods are also controllers, up to this many. Do not lower it on a running cluster.
controllers: 3

# Kafka settings for all nodes, such as `log.retention.hours: 24`. They override the chart's own.
# Keep secrets out of these values: write ${env:NAME} or ${file:PATH:KEY} instead.
config: {}
# Settings for single nodes, by node id, such as `"0": {broker.rack: zone-a}`.
nodeConfig: {}
# The chart exposes the ports that these settings or `extraEnv` enable, such as
# `schema-registry: ":8081"`. List any that it cannot see here, as `{name: replication, port: 9096}`.
extraPorts: []

# With a secret, clients need TLS, a SCRAM login and ACLs, and the nodes use mutual TLS.
security:
  # A secret with the keys keystore.pem and ca.crt; see docs/kubernetes.md.
  tlsSecret: ""
  # The subject of the certificate in keystore.pem. It is a super user.
  nodePrincipal: User:CN=ottla

# Access from outside the Kubernetes cluster: the listener EXTERNAL on port 9095, a bootstrap
# Service, and a Service for each broker.
external:
  # NodePort or LoadBalancer.
  type: ""
  # Required: SASL_SSL, SSL, SASL_PLAINTEXT or PLAINTEXT. Put its keystore and mechanisms in `config`.
  protocol: ""
  # The host that each broker advertises, with {id} for its id, such as kafka-{id}.example.org.
  # With NodePort, the default is the IPv4 address of the pod's Kubernetes node.
  host: ""
  # Also exposes the Schema Registry, on the bootstrap Service.
  registry: false
  # With NodePort, broker N has the port firstNodePort + N. Each release needs its own ports.
  bootstrapNodePort: 30092
  firstNodePort: 30100
  registryNodePort: 30081
  # With LoadBalancer, admits only these CIDR ranges.
  sourceRanges: []
  # Local keeps the clients' addresses for ACLs, but a node port then works only on its pod's node.
  trafficPolicy: Cluster
  bootstrapAnnotations: {}
  # These may contain {id}.
  brokerAnnotations: {}

storage:
  # After a change, `helm upgrade` stops and prints the command that grows the volumes.
  size: 20Gi
  # The default is the cluster's default storage class.
  className: ""

# A lower limit also lowers these two requests.
resources:
  requests:
    cpu: 250m
    memory: 512Mi

# "required" gives each pod its own Kubernetes node. Use "preferred" on a development cluster.
antiAffinity: required
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
# An existing service account. The pods do not mount its token.
serviceAccountName: ""
# Set the ids to null if the platform assigns them, as OpenShift does.
podSecurityContext:
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
clusterDomain: cluster.local

# `helm upgrade` first waits this long for all replicas to be in sync, and fails if they are not.
# Argo CD skips this check.
upgradeCheck:
  enabled: true
  timeoutSeconds: 240

# Serves the web console on each pod's loopback address, for `kubectl port-forward`.
console:
  enabled: false

# Runs SQL workers, with their HTTP server at NAME-sql:8088. They connect to the client listener.
sql:
  enabled: false
  image:
    # Required. Build deploy/sql.Dockerfile. The tag and the digest are as in `image`.
    repository: ""
    tag: ""
    digest: ""
  replicas: 1
  # Further arguments of `ottla sql serve`, such as [--target, "lake=s3://bucket/lake"].
  args: []
  resources:
    requests:
      cpu: 250m
      memory: 1Gi
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

# Admits only the release's own pods to the listeners between nodes.
networkPolicy:
  enabled: true

# Needs the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}
  # Required on a secured cluster: a secret with the keys username, password and ca.crt.
  loginSecret: ""

extraEnv: []
extraVolumes: []
extraVolumeMounts: []
