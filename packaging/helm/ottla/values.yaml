image:
  # Push the image to your registry, and name it here. The default is never pulled, because the project does not own that name on
  # Docker Hub. It works on machines that have loaded the archive of a release.
  repository: ottla/ottla
  # The imagePullPolicy of the pods. If it is empty, it is Never for the default repository, and Kubernetes' default for any other.
  pullPolicy: ""
  # The chart's appVersion by default.
  tag: ""
  pullSecrets: []

# Every node is a broker.
nodes: 3
# The first so many nodes are also controllers. This cannot change after the installation.
controllers: 3
# To lower `nodes`, run `ottla cluster decommission ID` for each node that goes, and name their ids here.
decommissioned: []

# Keys of server.properties, also by --set settings.KEY=VALUE. The chart sets node.id, process.roles, listeners and
# advertised.listeners itself. A new cluster gets ottla.balance=on.
settings: {}
# The text of a file for `ottla apply`, which each pod applies at its start: --set-file apply=kafka.yaml. A change restarts the pods.
apply: ""
# More variables, for example KAFKA_* with passwords from a Secret.
env: []
# A Secret to mount at /etc/kafka/secrets, for key stores.
secretName: ""

auth:
  # Clients must log in. The Secret's key `password` is that of the user admin, who logs in by PLAIN and adds the
  # others with `ottla user set`. An upgrade can turn this on.
  secretName: ""
  # Users may do only what an ACL allows. The user admin may do everything.
  acls: false
tls:
  # Clients must use TLS. A Secret of the type kubernetes.io/tls, as cert-manager writes it. The certificate needs the
  # names RELEASE, RELEASE.NAMESPACE.svc and *.RELEASE-nodes.NAMESPACE.svc. A renewed one is served without a restart.
  secretName: ""
# With true, the nodes use the TLS and the logins above among themselves too. They then need the keys `node-password` and
# `ca.crt` in the Secrets. This cannot change after the installation. With ACLs it must be stated, because with false
# everybody who reaches the ports between nodes may do everything.
secureNodes:
# If clients log in and nodes do not, only the release's own pods reach the ports between nodes. It needs a network
# plugin that enforces policies. Turn it off if you have a policy of your own: this one opens the clients' ports to all.
networkPolicy: true
# Replicas use the clients' listener. It is only for releases whose clients have had logins or TLS since chart 0.3.0.
# Helm finds that out itself; tools that only render the chart do not.
sharedListener: false

# A listener for clients outside Kubernetes, with a Service for each pod. It has the TLS and the logins of the clients.
external:
  # NodePort or LoadBalancer.
  type: ""
  # The HOST:PORT that clients are told for each pod, in their order. With NodePort, the default is the machine's address.
  addresses: []
  # Or, with LoadBalancer: the pods are POD.DOMAIN:9095. Their Services carry the annotation for external-dns.
  domain: ""
  # With NodePort: the port of the first pod. The others get the next ones.
  firstNodePort: 31090
  annotations: {}
  # Lets clients in from outside although they need no login.
  allowAnonymous: false

rack:
  # broker.rack is the zone of the pod's machine, if that is known. Kubernetes copies it to the pod if its feature
  # PodTopologyLabelsAdmission is on.
  enabled: true
  # Without that feature: an image with sh and kubectl, which asks for the zone. The pods get the right to read Nodes.
  kubectlImage: ""

storage:
  # To raise it, upgrade with the new size. The chart refuses, and prints the two commands that must come first.
  size: 20Gi
  className: ""

# A node sizes its buffers by the memory limit.
resources:
  requests: { cpu: 100m, memory: 256Mi }
  limits: { memory: 1Gi }

# The identity with which the nodes reach a bucket for backups or tiered storage.
serviceAccount:
  # An account that exists.
  name: ""
  # Or the annotations of one that the chart creates with the name of the release, such as eks.amazonaws.com/role-arn.
  annotations: {}
# Further labels of the pods, such as azure.workload.identity/use: "true".
podLabels: {}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
nodeSelector: {}
tolerations: []

# Needs the Prometheus operator. With ACLs it logs in as the user metrics, whom the chart creates. The Secret of `auth` then
# needs the key `metrics-password`.
serviceMonitor:
  enabled: false
  labels: {}
