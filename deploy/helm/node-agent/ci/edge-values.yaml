# A factory's cluster, some of whose nodes are not for applications.
hubs: ["203.0.113.7:7300", "[2001:db8::7]:7300", "hub.example:7300"]
join: {secret: of-the-factory}
image: {repository: registry.example/codeco/agent, pullPolicy: Always}
imagePullSecrets: [{name: registry}]
settings: {CODECO_CLUSTER_LABELS: "tier=edge,site=factory", CODECO_PROFILE: metered}
stateFolder: /data/codeco
podDisruptionBudget: {minAvailable: 2}
nodeSelector: {applications: "true"}
tolerations: [{operator: Exists}]
guard: {enabled: true, criSocket: /run/k3s/containerd/containerd.sock}
kepler: {enabled: true}
carbon: {file: /etc/codeco/grid.csv, zone: DE, column: 3, timeZone: Europe/Berlin}
files:
  configMap: carbon
sources:
  featuresFolder: /etc/kubernetes/node-feature-discovery/features.d
  credentials: [press-broker, plant.prometheus]
