# Every value is described here and checked by values.schema.json.

# The kind of cluster: k3s, microk8s, gke, eks or openshift. docs/install/kubernetes.md says what each
# changes.
preset: ""

# For a second hub (docs/install/kubernetes.md): a name of its own, and the Secret whose key `authority` holds
# the first one's.
nameOverride: ""
authoritySecret: ""

image:
  # Built from deploy/images/Containerfile, target hub; where your cluster pulls it from.
  repository: codeco-hub
  # That of the chart if it is empty.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Whether this hub serves the CodecoApps of the cluster it runs in. The definition of that resource is installed and
# upgraded with the chart, and stays when the chart goes: taking it away would delete every application.
applications:
  serve: true
  installDefinition: true
  # The only namespaces whose CodecoApps the hub serves, and whose objects it may read. They must exist. All, if it is empty.
  namespaces: []
  objects:
    # Whether the ConfigMaps, Secrets and service accounts that a CodecoApp names, and the Services, Ingresses and
    # network policies that it lists, travel with it. The hub may then read these kinds in `namespaces`.
    travel: true
    # Further kinds that the hub may read, such as {apiGroup: gateway.networking.k8s.io, resource: httproutes}.
    furtherKinds: []

service:
  # ClusterIP: only agents of this very cluster reach the hub. Others need LoadBalancer or NodePort.
  type: ClusterIP
  annotations: {}
  # Agents keep the hub's address, so fix it, or a new installation gets another. Kubernetes picks what is 0 or empty.
  # The node ports for agents (UDP) and for the API (TCP), with NodePort or LoadBalancer.
  nodePort: 0
  apiNodePort: 0
  # The address of a LoadBalancer, where its provider takes this field and no annotation.
  loadBalancerIP: ""
  # The address within this cluster.
  clusterIP: ""

# Host names and addresses at which curl and other ordinary clients reach the API, such as codeco-hub.codeco.svc. They
# verify it with the output of `codeco ca api`, which changes with this list (docs/reference/api.md).
apiNames: []

# Rights to CodecoApps that are added to Kubernetes' own roles.
aggregatedRoles:
  # Reading, for view, edit and admin.
  viewer: true
  # Writing, for edit and admin. It lets them run pods at the edge, within the namespace's Pod Security level.
  editor: false

# What the hub must not lose: the authority's key, who was admitted, and its applications.
persistence:
  # The cluster's default class if it is empty.
  storageClass: ""
  size: 1Gi

# Source classes by name, each with its spec (docs/guides/devices.md), such as camera: {usb: {vendor:
# "046d"}}. A change restarts the hub, which then applies them. One that is removed here stays until
# `codeco delete sourceclass`.
sourceClasses: {}

# The pinning of the applications' image tags to digests (docs/guides/rollouts.md#image-pinning).
images:
  # auto pins if a node has the runtime containers; always; or never.
  pin: auto
  # Registries that the hub asks elsewhere or without TLS, such as docker.io=https://mirror.example or http://registry:5000.
  registries: []

# Whether the hub sums the masked updates of the sites that federate
# (docs/guides/learning.md#federated-learning).
federation:
  enabled: false

# Further settings of the hub, by the names that `codeco hub --help` lists, such as CODECO_TRUST_DOMAIN: fleet.example.
settings: {}

# A ConfigMap and a Secret whose keys appear as files in /etc/codeco, for settings such as CODECO_PROMETHEUS_TOKEN_FILE.
files:
  configMap: ""
  secret: ""

# No CPU limit: a hub that is held up is taken for a dead one.
resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    memory: 512Mi

# The web console for a team, in a pod of its own. It has no token: each person signs in. See
# docs/install/kubernetes.md.
console:
  enabled: false
  # The address that people open, with a base path if it has one, such as https://console.example.org.
  publicUrl: ""
  # The certificate of the fleet's authority, which is no secret: --set-file console.ca=fleet.pem.
  ca: ""
  # The hub's API. That of this release if it is empty.
  server: ""
  image:
    # Built from deploy/images/Containerfile, target console.
    repository: codeco
    # That of the chart if it is empty.
    tag: ""
  # HTTPS needs one of the next three. With a Secret of type kubernetes.io/tls, the console serves it itself.
  tlsSecret: ""
  ingress:
    enabled: false
    className: ""
    annotations: {}
    # The certificate that the Ingress serves; its controller's default if it is empty.
    tlsSecret: ""
  # A proxy or Gateway of your own serves HTTPS, and passes on the header Host and the whole path.
  behindProxy: false
  service:
    # Any other type needs tlsSecret.
    type: ClusterIP
    annotations: {}
  # Further settings, by the names that `codeco console --help` lists, such as CODECO_CONSOLE_SIGN_IN: token.
  settings: {}
  resources:
    requests:
      cpu: 10m
      memory: 32Mi
    limits:
      memory: 256Mi

podDisruptionBudget:
  # 0 has `kubectl drain` ask first: the fleet decides without its hub, but admits nobody and takes no application there.
  maxUnavailable: 1

networkPolicy:
  enabled: true
  # TCP ports of the API server behind its Service. The port that the cluster reports at installation is added.
  apiServerPorts: [443, 6443, 8443, 16443]
  # TCP ports of the identity provider that `signIn` in the fleet's rules names, or of the proxy on the way to it.
  signInPorts: [443]

nodeSelector: {}
tolerations: []
