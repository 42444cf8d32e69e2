# The settings of the chart. docs/run/helm.md has the procedures.

# The name of the objects, in place of the release's. A subchart needs one that its parent does not
# use. It cannot be changed later, because the volumes are named after it.
fullnameOverride: ""

image:
  # Required: where you have pushed the image of deploy/Containerfile.
  repository: ""
  # By default, the chart's appVersion.
  tag: ""
  # Pins the image, as in sha256:0123...
  digest: ""
  # Always, IfNotPresent or Never. By default, Kubernetes decides.
  pullPolicy: ""
  # The names of Secrets. Create them in each namespace that has members, sidecars or the DaemonSet.
  pullSecrets: []

# Part of the names in the server certificate.
clusterDomain: cluster.local

# These apply to every pod of the chart. `members`, `backup`, `agent` and `siteAgents` take the same
# eight settings for their own pods. Those add to the tolerations, and to or replace a map's keys.
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
# Members and site agents also keep their rule of one for each node.
affinity: {}
priorityClassName: ""
# These add to what the restricted Pod Security Standard asks for. The user and group are 2379, and
# 2479 for sidecars and the DaemonSet. Choose others before there is data. The value "" removes a
# key, as OpenShift needs for runAsUser, runAsGroup and fsGroup.
podSecurityContext: {}
securityContext: {}

members:
  # 1, 3, 5 or 7, each on a node of its own. It cannot be changed later.
  count: 3
  # Whether members that all have empty volumes may start a new cluster. By default they may until
  # this installation has had a ready member. `existing` never allows it, and `new` always does.
  state: ""
  # New pods wait for you instead of starting. This is for a forced recovery or a restore.
  paused: false
  # With RollingUpdate, a new image or setting restarts the members. See docs/run/helm.md first.
  updateStrategy: OnDelete
  # More settings of holdfastd, such as {quota-backend-bytes: 8G}.
  settings: {}
  # To change these later, see docs/run/helm.md. An empty class means the default one.
  storage: {size: 20Gi, class: ""}
  # DoNotSchedule enforces an even spread, and needs a zone label on the nodes.
  zoneSpread: ScheduleAnyway
  resources:
    requests: {cpu: "1", memory: 1Gi}
  nodeSelector: {}
  tolerations: []

tls:
  # A pod creates the Secrets that are missing. With false, you provide them.
  generate: true
  # How long new certificates are valid. The two CAs are valid for ten years.
  days: 730
  # Change this number to renew all certificates except those of the CAs.
  serial: 1

# Each client gets a user, permissions on these prefixes, and a Secret with its certificate:
#   edge: {read: [/config/], write: [/jobs/]}
# `write` includes reading, and can also be spelled `readwrite`.
clients: {}

# The limits of each prefix, as the options of `holdfastctl rule limit`. Without max-byte-rate, a
# prefix gets a rate at which the members' volumes keep 15 minutes of history:
#   /jobs/: {max-bytes: 1G, max-keys: 100000}
limits: {}

backup:
  every: 5m
  keepDays: 14
  storage: {size: 50Gi, class: ""}
  resources:
    requests: {cpu: 50m, memory: 128Mi}

agent:
  # As in agent.json. The user `agent` may read exactly these prefixes.
  prefixes:
    - {prefix: /config/}
  # The mirrors may use up to half of the memory limit.
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 512Mi}
  # Runs an agent on every node, in this namespace, which must allow hostPath volumes.
  daemonSetNamespace: ""
  # Without tolerations of its own, the DaemonSet tolerates every taint. Without a priority class,
  # it has system-node-critical. This adds the ResourceQuota that GKE requires for such a class.
  priorityQuota: true

# They mirror agent.prefixes, and feed the sidecars and the DaemonSet, so that a new pod or node
# starts while every member is down.
siteAgents:
  # Each runs on a node of its own, and 0 turns them off. By default there are two, or one for a
  # single member. With tls.generate=false they need your Secrets, so the default is 0.
  count: ""
  # To change these later, see docs/run/helm.md. An empty class means that of the members.
  storage: {size: 4Gi, class: ""}
  # By default, those of `agent`.
  resources: {}

# For the Prometheus Operator: a ServiceMonitor for the members, and PodMonitors for the site agents
# and the DaemonSet.
serviceMonitor:
  enabled: false
  # The labels by which your Prometheus selects them.
  labels: {}
  # By default, that of your Prometheus.
  interval: ""

networkPolicy:
  # Admits only members to the peer port.
  enabled: true
  # Who may reach the client ports and the metrics ports of members and site agents, as the `from`
  # of a NetworkPolicy. An empty list admits everyone. The chart's own pods are always admitted.
  clients: []
  metrics: []
