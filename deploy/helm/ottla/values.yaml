image:
  # Required. Build deploy/Dockerfile, and push it to your registry.
  repository: ""
  # The default is the chart's appVersion.
  tag: ""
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
# `schema-registry: ":8081"`. List any that it cannot see here, as `{name: external, port: 9095}`.
extraPorts: []

storage:
  # Kubernetes rejects a change of this value; docs/deployment.md explains how to grow the volumes.
  size: 20Gi
  # The default is the cluster's default storage class.
  className: ""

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

# Admits only the release's own pods to the listeners between nodes.
networkPolicy:
  enabled: true

# Needs the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}

extraEnv: []
extraVolumes: []
extraVolumeMounts: []
