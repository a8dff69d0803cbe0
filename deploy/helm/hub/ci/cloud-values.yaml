# A hub for many clusters, with an address of its own and a disk of a named class.
image: {repository: registry.example/codeco/hub, tag: "1.2"}
imagePullSecrets: [{name: registry}]
service:
  type: LoadBalancer
  loadBalancerIP: 203.0.113.7
  annotations: {service.example/internal: "false"}
aggregatedRoles: {editor: true}
images: {pin: always, registries: ["docker.io=https://mirror.example"]}
apiNames: [hub.example.org, 203.0.113.7]
networkPolicy: {signInPorts: [8543]}
persistence: {storageClass: fast, size: 10Gi}
settings: {CODECO_TRUST_DOMAIN: fleet.example, CODECO_CERTIFICATE_HOURS: 48}
podDisruptionBudget: {maxUnavailable: 0}
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{key: hubs, operator: Exists}]
files:
  secret: thanos
console:
  enabled: true
  publicUrl: https://console.example.org
  ca: a certificate
  tlsSecret: console-tls
  service: {type: LoadBalancer}
  settings: {CODECO_CONSOLE_SIGN_IN: device}
