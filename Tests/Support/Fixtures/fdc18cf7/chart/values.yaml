# Docs/Kubernetes.md has the steps. NAME stands for the name of the Helm release, unless you override it.

# Another NAME, or an end for it: as a dependency, write `nameOverride: latchd`. Neither can change later.
fullnameOverride: ""
nameOverride: ""
# For a parent chart's `condition: latchd.enabled`.
# enabled: true

# The cluster's name in certificates and backups; empty for NAME. It cannot change later.
cluster: ""
# 3, 5 or 7. The pod NAME-0 is node 1.
replicas: 3

image:
  repository: latchd
  # Empty for the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  # The names of Secrets.
  pullSecrets: []

tls:
  # secrets:      you make the Secrets NAME-node-1 and so on, and NAME-admin, with ca.crt, tls.crt and tls.key.
  # cert-manager: cert-manager makes them.
  # insecure:     no certificates. Every pod that reaches the nodes may do everything.
  source: secrets
  # Recommended: a node's running container has only its own key. Administrators then use the pod NAME-admin-0,
  # and a node gets a new key only with a new pod.
  ownKeyOnly: false
  # For cert-manager, such as {kind: ClusterIssuer, name: latchd}. Empty for a CA of this release.
  issuerRef: {}
  # For cert-manager. Each client gets the Secret NAME-client-CLIENT.
  clients: []
  # For cert-manager: further host names of all nodes, such as that of a load balancer.
  hosts: []

# The lines for `latchctl access apply`, such as "report hold default report*". A changed list replaces all rules,
# but gives back no right that was taken away. An empty list leaves the cluster's rules as they are.
rules: []

# Whether nodes must be apart: required or preferred. A pod stays Pending if it cannot have what is required.
spread:
  machines: required
  zones: preferred
nodeSelector: {}
tolerations: []
priorityClassName: ""
# For the nodes' pods.
podAnnotations: {}
# For all pods.
podLabels: {}

# Any ids will do, but the user owns the data from then on. Keep an fsGroup. Only on OpenShift write null.
# Both keys add to the settings of the standard "restricted".
podSecurityContext: {runAsUser: 7301, runAsGroup: 7301, fsGroup: 7301}
securityContext: {}

# The node of a deleted pod serves on until the cluster can spare it, at most so long: 10 to 14400.
terminationGracePeriodSeconds: 3600

# The Service NAME, for clients that take one address.
service:
  # Empty for ClusterIP, or NodePort or LoadBalancer.
  type: ""
  annotations: {}
# For cert-manager: the end of that Service's longest name.
clusterDomain: cluster.local

# Kubernetes does not let these change later.
storage:
  size: 2Gi
  # Empty for the default class.
  className: ""

# Set no limit of processor time: a node that waits for the processor loses its leadership.
resources:
  requests: {cpu: 100m, memory: 256Mi}

# "[::]" for pods with IPv6.
listen: 0.0.0.0
# Closes the peer port to other pods.
networkPolicy: true

# The keys raft, sessions, limits, snapshot and log of a node's file.
config:
  log: {format: json}

# For the Prometheus Operator.
monitoring:
  # With certificates it needs the Secret NAME-client-prometheus.
  # Add "prometheus observe * *" to `rules`, or all late jobs share one alert.
  podMonitor: false
  # The alerts cover all clusters of one Prometheus, so one release is enough.
  alerts: false
  interval: 5s
  # The labels by which your Prometheus selects both.
  labels: {}

backup:
  # Your PersistentVolumeClaim for the files. Empty for no backups.
  claim: ""
  schedule: "17 3 * * *"
  keep: 14

# Lets an upgrade pass without the Job that checks it.
skipCheck: false

# For repairs: these pods, such as [0, 2], wait before latchd starts. A running pod goes on until you delete it.
stoppedPods: []
