image:
  repository: ottla/ottla
  # The chart's appVersion by default.
  tag: ""
  pullSecrets: []

# Every node is a broker. Move a node's replicas away before you lower this number.
nodes: 3
# The first so many nodes are also controllers. This cannot change after the installation.
controllers: 3

# Keys of server.properties. The chart sets node.id, process.roles, listeners and advertised.listeners itself.
settings: {}
# More variables, for example KAFKA_* with passwords from a Secret.
env: []
# A Secret to mount at /etc/kafka/secrets, for key stores.
secretName: ""

storage:
  size: 20Gi
  className: ""

# A node sizes its buffers by the memory limit.
resources:
  requests: { cpu: 100m, memory: 256Mi }
  limits: { memory: 1Gi }

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
nodeSelector: {}
tolerations: []

# Needs the Prometheus operator.
serviceMonitor:
  enabled: false
  labels: {}
