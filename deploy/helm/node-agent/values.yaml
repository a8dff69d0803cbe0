# Every value is described here and checked by values.schema.json.

# The kind of cluster: k3s, microk8s, gke, eks or openshift. docs/install/kubernetes.md says what each
# changes.
preset: ""

# UDP addresses of hubs, such as 203.0.113.7:7300 or hub.example:7300, as pods of this cluster reach them.
hubs: []

# The Secret that holds the join token, under the key `token`. One token admits all nodes of the cluster:
#   codeco token create --cluster NAME --nodes 100 --founds
# An agent that has joined does not read it again. It may expire, and the Secret be deleted.
join:
  secret: codeco-join
  # Whether the cluster's leader keeps a fresh token in the Secret codeco-standing-token, with which later nodes join.
  renew: true

image:
  # Built from deploy/images/Containerfile, target agent; where your cluster pulls it from.
  repository: codeco-agent
  # That of the chart if it is empty.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Whether members of other clusters cannot dial the pods of this one, as is usual: they come through a hub then.
dialOutOnly: true

# A UDP port of each node, such as 7400, at which other clusters reach its agent. Where nodes can reach each other,
# traffic between clusters then needs no hub (docs/install/kubernetes.md). It overrides dialOutOnly; 0 opens
# no port.
hostPort: 0

# Whether agents serve the API at TCP port 7402 of their nodes, so that `codeco` works while no hub answers.
exposeApi: false
# Names at which curl and other ordinary clients reach that API (docs/reference/api.md). Kubernetes fills in
# $(CODECO_NODE_NAME) and $(CODECO_HOST_IP) for each node.
apiNames: []

# The only namespaces in which agents may run applications, read logs and write objects. They must exist. If it is empty,
# agents may do that in all namespaces, and create missing ones.
namespaces: []

# Whether an admission policy lets each agent create and delete pods on its own node only. Needs Kubernetes 1.30.
ownNodeOnly: true

# Objects that travel with applications (docs/guides/data.md).
objects:
  # Whether agents may write them. From Kubernetes 1.30, an admission policy keeps agents from all other objects.
  travel: true
  # Rights for more than the default kinds, each as {apiGroup: cert-manager.io, resource: certificates}.
  furtherKinds: []

# Whether the leader keeps a pending pod for each replica that waits for capacity, so that an autoscaler adds a node.
# Turn it off in a cluster without one: the fleet asks one cluster at a time, for ten minutes each.
placeholders: true

# `private` keeps the cluster's load, energy and use inside it (docs/operations/security.md#private-clusters).
# The agents remember it, so only `open` ends it. The fleet's rules can make the cluster private too, and
# cannot open it.
privacy: ""

# Whether the leader trains the load model together with other sites, and in which group
# (docs/guides/learning.md#federated-learning).
federation:
  enabled: false
  group: fleet

# Further settings of the agents, by the names that `codeco agent --help` lists, such as CODECO_CLUSTER_LABELS: tier=edge.
# The chart has its own defaults for CODECO_LEASE_MS, CODECO_FAILOVER_MS and CODECO_RESTART_GRACE_MS
# (docs/install/kubernetes.md).
settings: {}

# A ConfigMap and a Secret whose keys appear as files in /etc/codeco, for settings such as CODECO_PROMETHEUS_TOKEN_FILE.
files:
  configMap: ""
  secret: ""

# Devices and streams (docs/guides/devices.md).
sources:
  # Folder of each node with feature files and JSON files of sources. If it is empty, that is features.d in stateFolder.
  featuresFolder: ""
  # Secrets of this namespace that classes may name as their `credentials`.
  credentials: []

# Further rights over pods. The first two values are for those that are not replicas of applications
# (docs/guides/integrations.md#scheduling-ordinary-pods).
pods:
  # Whether agents get the rights to give nodes to them. Whether they do says the object EdgeCluster of this cluster.
  place: false
  # The definition of that object.
  installDefinition: true
  # Whether `codeco exec` works for the pods of replicas, and `codeco port-forward` reaches their loopback. Kubernetes cannot
  # limit these rights to those: a stolen agent could then run commands in any pod of `namespaces`.
  exec: false

# Applications that may run once only (`partitionPolicy: fence`) need a guard on each node: it ends their pods when the node
# is cut off, before they are started elsewhere. Its DaemonSet gets the socket of the container runtime and `hostPID`,
# which together allow anything on the node. Without it such applications are refused, with that reason.
guard:
  enabled: true
  # A preset replaces this default. While it stands, the guard also tries the sockets of CRI-O, k3s, RKE2 and k0s.
  criSocket: /run/containerd/containerd.sock
  # Group that may write to the socket.
  criGroup: 0
  # Limits the guard, and with it `fence` services, to the nodes with these labels.
  nodeSelector: {}

# Energy as Kepler measures it, where its DaemonSet serves metrics at this port (docs/guides/energy.md).
kepler:
  enabled: false
  port: 28282

# A table of carbon intensities (docs/guides/energy.md). Set the values after `file` only if an event asks for
# them.
carbon:
  # Its path, such as /etc/codeco/grid.csv for the key grid.csv of files.configMap.
  file: ""
  zone: ""
  column: ""
  timeColumn: ""
  # Such as lb/MWh.
  unit: ""
  # Such as Europe/Berlin.
  timeZone: ""
  # day-first or month-first.
  dateOrder: ""

# Folder of each node for what its agent must not lose: who it is, and what it has promised.
stateFolder: /var/lib/codeco/agent

# Measured: see docs/reference/benchmarks.md. No CPU limit: an agent that is held up takes others for dead
# ones.
resources:
  requests:
    cpu: 20m
    memory: 48Mi
  limits:
    memory: 256Mi

# Applications are not to push out those who place them.
priorityClassName: system-node-critical

podDisruptionBudget:
  # Agents that evictions leave. A number: Kubernetes counts no shares of a DaemonSet. `kubectl drain` passes agents over.
  minAvailable: 1

networkPolicy:
  enabled: true
  # TCP ports of the API server behind its Service. The port that the cluster reports at installation is added.
  apiServerPorts: [443, 6443, 8443, 16443]
  # TCP port of the kubelets, at which each agent reads the use of its pods.
  kubeletPort: 10250
  # TCP ports of the brokers and servers that source classes name.
  sourcePorts: [1883, 8883]

# Agents run on the nodes that these allow, and applications with them.
nodeSelector: {}
tolerations: []
