# Made from the types of protocol::api: CODECO_RENEW_CRDS=1 cargo test -p codeco-hub --lib definitions
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: codecoapps.codeco.he-codeco.eu
spec:
  group: codeco.he-codeco.eu
  names:
    categories:
    - all
    kind: CodecoApp
    listKind: CodecoAppList
    plural: codecoapps
    shortNames:
    - capp
    singular: codecoapp
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Replicas ready, of those wanted
      jsonPath: .status.ready
      name: Ready
      type: string
    - description: Overall status
      jsonPath: .status.status
      name: Status
      type: string
    - description: Clusters of its replicas
      jsonPath: .status.clusters
      name: Clusters
      type: string
    - description: Since when it is wanted
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Reason of Ready
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'An application: services and the channels between them, placed on many clusters.'
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: Desired state of an application.
            properties:
              appEnergyLimit:
                description: Percentage of the fleet's full-load power that all replicas together may draw, as a string from 0 to 100. Defaults to no limit. A replica counts as its node's full power times its share of the node's CPU, and nodes of unknown power are excluded. The limit is divided among the replicas by CPU request, so that a disconnected cluster can check it. It is checked only at placement.
                maxLength: 3
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: expected per cent of the most energy of the infrastructure, 0 to 100, such as "50"
                  rule: self.matches('^([0-9]{1,2}|100)?$')
              appFailureTolerance:
                description: '`Medium` spreads replicas over nodes, and `High` also over clusters. Both raise the weight of spreading to 10, but replicas still share a node if no other fits; `placement.spread` sets hard limits. Defaults to `Low`.'
                enum:
                - High
                - Medium
                - Low
                - ''
                nullable: true
                type: string
              appName:
                description: Name by which channels may refer to this application. `metadata.name` is also accepted.
                nullable: true
                type: string
              codecoapp-msspec:
                description: The services, 1 to 64.
                items:
                  description: One service.
                  properties:
                    nwbandwidth:
                      description: Of an earlier version. Nothing reads it.
                      type: string
                    nwlatency:
                      description: Of an earlier version. Nothing reads it.
                      type: string
                    podMetadata:
                      description: Labels and annotations of each pod. Only Kubernetes uses them.
                      nullable: true
                      properties:
                        annotations:
                          additionalProperties:
                            type: string
                          description: Annotations, besides those that CODECO sets.
                          type: object
                        labels:
                          additionalProperties:
                            type: string
                          description: Labels, besides those that CODECO sets.
                          type: object
                      type: object
                    podspec:
                      description: A PodSpec of core/v1 for each replica. Unknown fields reach the cluster unchanged.
                      properties:
                        containers:
                          items:
                            properties:
                              name:
                                type: string
                            required:
                            - name
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          maxItems: 32
                          minItems: 1
                          type: array
                      required:
                      - containers
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    programs:
                      description: Executables that the `process` runtime downloads, verifies and puts first on the `PATH`. Other runtimes ignore them. Each is a single file of at most 1 GiB; archives are not unpacked. The old version keeps running during a download, which is retried with a backoff of up to 5m and leaves 128 MiB of the disk free. A node caches the last two versions of each service, so restarts and rollbacks need no server.
                      items:
                        description: An executable file on a web server. The containers of the service find it in their `PATH`.
                        properties:
                          architecture:
                            description: Node architecture that this file is for, such as `arm64`. Defaults to all that have no entry of their own. Placement ignores it, so use a `nodeSelector` if an architecture is missing.
                            nullable: true
                            type: string
                          name:
                            description: Name of the executable on the `PATH`.
                            type: string
                          sha256:
                            description: SHA-256 of the file, as 64 hexadecimal digits.
                            type: string
                          url:
                            description: An `https` or `http` URL, which every viewer can read. The agent trusts the system's certificate authorities, uses its HTTPS proxy, follows up to five redirects and sends no credentials. In a `baseline` namespace, the URL and all redirects must use `https`.
                            type: string
                        required:
                        - name
                        - sha256
                        - url
                        type: object
                      type: array
                    service:
                      description: The Service in front of the replicas. Nodes without Kubernetes also open its node ports. Changing it replaces the replicas.
                      nullable: true
                      properties:
                        annotations:
                          additionalProperties:
                            type: string
                          description: Annotations, besides those that CODECO sets.
                          type: object
                        labels:
                          additionalProperties:
                            type: string
                          description: Labels, besides those that CODECO sets.
                          type: object
                        name:
                          description: Name of the Service. Defaults to `serviceName`.
                          nullable: true
                          type: string
                        ports:
                          description: Ports. Defaults to those of the containers.
                          items:
                            description: One port of a Service.
                            properties:
                              name:
                                description: Name, unique in the Service. Defaults to protocol and number, such as `tcp-80`.
                                nullable: true
                                type: string
                              nodePort:
                                description: Number at which every node answers, for the types `NodePort` and `LoadBalancer`. Kubernetes chooses a free one by default; other nodes open only one that is given.
                                maximum: 65535
                                minimum: 0
                                nullable: true
                                type: integer
                              port:
                                description: Number at which the Service answers.
                                maximum: 65535
                                minimum: 0
                                type: integer
                              protocol:
                                description: Protocol. Defaults to `TCP`.
                                enum:
                                - TCP
                                - UDP
                                - SCTP
                                - ''
                                nullable: true
                                type: string
                              targetPort:
                                description: Number or name of the container's port. Defaults to `port`.
                                x-kubernetes-int-or-string: true
                            required:
                            - port
                            type: object
                          type: array
                        type:
                          description: Type of the Service. Defaults to `ClusterIP`, or to `Headless` if there are no ports.
                          enum:
                          - ClusterIP
                          - NodePort
                          - LoadBalancer
                          - Headless
                          - None
                          - ''
                          nullable: true
                          type: string
                      type: object
                    serviceChannels:
                      description: Outgoing channels of this service, at most 64.
                      items:
                        description: One-way traffic requirements to another service.
                        properties:
                          advancedChannelSettings:
                            description: Bandwidth and delay.
                            nullable: true
                            properties:
                              bandwidth:
                                description: Alias of `minBandwidth`, used by newer manifests.
                                nullable: true
                                type: string
                              frameSize:
                                description: Size of a frame in bytes. Together with `sendInterval`, it is an alternative to `minBandwidth`.
                                nullable: true
                                type: string
                              maxDelay:
                                description: 'Maximum one-way delay, such as `20ms` or `10e-3` (seconds). `5m` is refused as ambiguous. Defaults to no limit. The delay is half the measured round trip, or else an estimate from network coordinates or from both round trips to the hub. For an `ASSURED` channel an unknown delay counts as too long. A service without selectors that has such a channel to a service with selectors follows it: it is placed second, and placed again whenever a new manifest moves the other service. A `fence` follower is down during that move.'
                                nullable: true
                                type: string
                              minBandwidth:
                                description: 'Bandwidth to reserve for an `ASSURED` channel, in bit/s: `100M`, `100 Mbit/s` or `100Mbps`. Each replica at either end reserves it once on its node''s `--link` if a peer is on another node, and on its cluster''s `--uplink` if a peer is in another cluster. Both directions share that capacity. A link without a declared capacity carries no reservations.'
                                nullable: true
                                type: string
                              sendInterval:
                                description: Time between two frames, in seconds if no unit is given. `5m` is refused as ambiguous.
                                nullable: true
                                type: string
                            type: object
                          chanelName:
                            description: The same as channelName, as samples write it.
                            type: string
                          channelName:
                            description: Name, unique among the service's channels. Defaults to a name built from the two service names.
                            nullable: true
                            type: string
                          otherService:
                            description: The receiver.
                            properties:
                              appName:
                                description: Application of the receiver. Defaults to this application. A channel to another application does not affect placement.
                                nullable: true
                                type: string
                              port:
                                description: Port that the receiver listens on.
                                maximum: 65535
                                minimum: 0
                                nullable: true
                                type: integer
                              serviceName:
                                description: Name of the receiving service.
                                type: string
                            required:
                            - serviceName
                            type: object
                          serviceClass:
                            description: With `ASSURED`, delay and bandwidth are placement requirements, and the bandwidth is reserved. With the default, `BESTEFFORT`, delay is a preference and bandwidth is ignored.
                            enum:
                            - BESTEFFORT
                            - ASSURED
                            - ''
                            nullable: true
                            type: string
                        required:
                        - otherService
                        type: object
                      maxItems: 64
                      type: array
                    serviceName:
                      description: Name, unique in the application (RFC 1123 label). A renamed service is a new service, and is no longer tied to the node that has its data.
                      maxLength: 63
                      type: string
                    statefulSet:
                      description: Stable host names and per-replica claims, as in a Kubernetes `StatefulSet`. It makes `fence` the default partition policy. Replicas start in parallel. Replica 2 of `db` has the host name `db-2` and the usual pod-name and pod-index labels. The downward API also reports `db-2`, but the Pod object has a different name. Without root privileges, the `process` runtime sets only `$HOSTNAME`.
                      nullable: true
                      properties:
                        serviceName:
                          description: Name of the governing headless Service, which is the subdomain of each replica.
                          nullable: true
                          type: string
                        volumeClaimTemplates:
                          description: Up to 16 `PersistentVolumeClaim` templates. Replica N mounts the claim `<template>-<service>-N`. Missing claims are created, and are never changed or deleted. Without Kubernetes a claim is the folder `claims/NAMESPACE/NAME` in the agent's state directory, with no size limit. If a node of the cluster already has it, the replica runs there. If it disappears, the replica does not start until you restore it.
                          items:
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          type: array
                      type: object
                  required:
                  - podspec
                  - serviceName
                  type: object
                maxItems: 64
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - serviceName
                x-kubernetes-list-type: map
              complianceClass:
                description: Minimum level that a node must declare with `--compliance`. A compliance rule can lower a node's level. The default, `Low`, accepts any node.
                enum:
                - High
                - Medium
                - Low
                - ''
                nullable: true
                type: string
              contents:
                description: Digests of the propagated objects, written by the home. If this is omitted, an object that is no longer supplied keeps its content. With an empty list, only the supplied objects are propagated. A digest is valid only for this application in this fleet, while its revision is in the history.
                items:
                  description: The content with which an object is propagated.
                  properties:
                    apiVersion:
                      description: Group and version of the object.
                      type: string
                    digest:
                      description: Digest of the content, 64 hexadecimal digits. That of a Secret tells nothing about its values.
                      type: string
                    kind:
                      description: Kind of the object.
                      type: string
                    name:
                      description: Name of the object.
                      type: string
                    network:
                      description: The spec of a Service or NetworkPolicy as JSON, if calls between clusters depend on it.
                      nullable: true
                      type: string
                    pullSecrets:
                      description: The Secrets that a service account names as `imagePullSecrets`.
                      items:
                        type: string
                      type: array
                  required:
                  - apiVersion
                  - digest
                  - kind
                  - name
                  type: object
                nullable: true
                type: array
              images:
                description: 'Digests to which the home has pinned image tags, including those of init containers and overrides. If this is omitted, each tag keeps its current digest. Otherwise the entries are used as written and all other tags are looked up, so an empty list follows the tags at every apply that changes more than replica counts. An image with `imagePullPolicy: Never` is never pinned. For private registries the home uses propagated `imagePullSecrets` with Basic or Bearer authentication, but no credential helpers. A lookup times out after 5s.'
                items:
                  description: The digest for which a tag stands in one version of an application.
                  properties:
                    digest:
                      description: '`sha256:` and 64 hexadecimal digits. For a multi-architecture image this is the digest of the index. Without it, the tag is not pinned.'
                      nullable: true
                      type: string
                    name:
                      description: The image as written in the pod spec or an override.
                      type: string
                  required:
                  - name
                  type: object
                nullable: true
                type: array
              objects:
                description: Additional objects of this namespace to propagate to the application's clusters, such as an Ingress. The application is refused if one is missing. ConfigMaps, Secrets and service accounts that a pod spec references need no entry, but ConfigMaps and Secrets keep their labels and annotations only if they are listed. Status, owners, cluster IPs and the tracking metadata of Helm, Argo CD, Flux and kubectl are removed. A Service keeps its `nodePort`, and is refused if it has `externalIPs`. The service account `default`, `kube-root-ca.crt`, service account tokens and cluster-scoped objects are never propagated.
                items:
                  description: An object in the application's namespace.
                  properties:
                    apiVersion:
                      description: Group and version of the object, such as `networking.k8s.io/v1`.
                      type: string
                    kind:
                      description: Kind of the object, such as `Ingress`.
                      type: string
                    name:
                      description: Name of the object.
                      type: string
                  required:
                  - apiVersion
                  - kind
                  - name
                  type: object
                type: array
              openServices:
                description: If `true`, all workloads of the application may call all its Services without declaring channels.
                nullable: true
                type: boolean
              performanceProfile:
                description: 'The goal with the most weight when clusters and nodes are scored: energy and carbon (`Greenness`), spreading (`Resilience`), channel delay (`Latency`) or price (`Cost`). Defaults to `Balanced`.'
                enum:
                - Greenness
                - Resilience
                - Latency
                - Cost
                - Balanced
                - ''
                nullable: true
                type: string
              placement:
                default:
                  replicas: 1
                description: Replica counts, placement constraints and behaviour during a network partition. Durations are written as `5ms`, `90s`, `5m`, `2min`, `1h30m` or `1d`. A bare number means seconds, and kubectl needs it in quotes.
                nullable: true
                properties:
                  admitBy:
                    description: 'Opts in to overcommit: with `use`, a node reserves the learned usage instead of the request. The reservation never exceeds the request, and limits are unchanged. The request still counts until there is a week of history, with `--learning off`, and on nodes that cannot measure or isolate replicas. A service''s own setting replaces the application''s as a whole. Changing it replaces the replicas.'
                    nullable: true
                    properties:
                      cpu:
                        description: Defaults to `request`. `use` reserves the mean of the week's hourly peaks, on a node where the peaks of all replicas fit in every hour. A replica that outgrows its node may be slowed down or moved.
                        enum:
                        - request
                        - use
                        - ''
                        nullable: true
                        type: string
                      memory:
                        description: Defaults to `request`. `use` reserves the week's peak plus 15%. A replica that outgrows its node may be moved or evicted.
                        enum:
                        - request
                        - use
                        - ''
                        nullable: true
                        type: string
                    type: object
                  adoptAfter:
                    description: Time that the application's home may be unreachable before a standby becomes its home. Defaults to never. An application with a `fence` service is never adopted (event `NotAdopted`); use `codeco take-over`. If the old home is only disconnected, both act until they reconnect, so a replica may run twice. The home with the latest apply or delete then stays, and the event `ChangeConflict` reports a concurrent change that was discarded. A deletion completes only when every standby has received it or has been removed with `codeco node forget`.
                    nullable: true
                    type: string
                  autoscale:
                    description: 'Scales the service with its load, instead of `replicas`. The limits apply to the fleet, or to every cluster with `each: cluster`. Not allowed for jobs, `each: node` or `each: source`.'
                    nullable: true
                    properties:
                      max:
                        description: Maximum number of replicas, 1 to 256. Quotas count this number.
                        maximum: 256
                        minimum: 1
                        type: integer
                      metric:
                        description: A metric that each replica serves in the Prometheus text format.
                        nullable: true
                        properties:
                          name:
                            description: Name of the metric, without labels.
                            pattern: ^[a-zA-Z_:][a-zA-Z0-9_:]*$
                            type: string
                          path:
                            description: Path. Defaults to `/metrics`.
                            nullable: true
                            type: string
                          port:
                            description: Port on which the replica serves the metric.
                            maximum: 65535
                            minimum: 0
                            type: integer
                        required:
                        - name
                        - port
                        type: object
                      min:
                        description: 'Minimum number of replicas. Defaults to 1. Zero requires a signal that can be read without a replica: `connections`, `traffic` or `prometheus`.'
                        maximum: 256
                        minimum: 0
                        nullable: true
                        type: integer
                      mode:
                        description: The default, `ahead`, uses the scaling rule with the best record for this service, and may add replicas before the load rises. `reactive` uses only the rule of the Kubernetes autoscaler.
                        enum:
                        - ahead
                        - reactive
                        - ''
                        nullable: true
                        type: string
                      perReplica:
                        description: The load that one replica can serve, in the unit of the signal. Defaults to the request for `cpu` and `memory`.
                        x-kubernetes-preserve-unknown-fields: true
                      query:
                        description: A Prometheus query that returns the total load. `$cluster` stands for the name of the cluster.
                        nullable: true
                        type: string
                      signal:
                        description: 'The measure of load: `cpu` in cores, `memory` in bytes, open `connections` or `traffic` in bit/s on incoming channels, a `prometheus` query, or a `metric` that the replicas serve. Defaults to `prometheus` with a `query`, to `metric` with a `metric`, and otherwise to `cpu`.'
                        enum:
                        - cpu
                        - memory
                        - connections
                        - traffic
                        - prometheus
                        - metric
                        - ''
                        nullable: true
                        type: string
                      target:
                        description: The share of `perReplica` to aim for, in per cent, 10 to 100. Defaults to 80.
                        maximum: 100
                        minimum: 10
                        nullable: true
                        type: integer
                    required:
                    - max
                    type: object
                  backoffLimit:
                    description: Number of retries of a failed job run, 0 to 1000. Defaults to none with the restart policy `Never`, and to no limit with `OnFailure`. The backoff doubles from 0.1s to 30s. With a limit, each retry on Kubernetes is a new pod; the `process` runtime restarts only the failed container.
                    minimum: 0
                    nullable: true
                    type: integer
                  clusterSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a cluster must have (`--cluster-label`). Every cluster also has `codeco.he-codeco.eu/cluster` with its name. Without `each`, a replica whose cluster no longer matches moves only at its next update or drain.
                    nullable: true
                    type: object
                  coldStart:
                    description: The way a `fence` service starts after its whole cluster was down. The default, `askHome`, waits until the home confirms that it has not moved. `alone` starts without the home and sets `CODECO_COLD_START=alone`; the service may then run twice if the cluster was declared lost or restored from a snapshot.
                    enum:
                    - askHome
                    - alone
                    - ''
                    nullable: true
                    type: string
                  dataPolicy:
                    description: Behaviour of a replica with data when its node cannot run it. The default, `stay`, waits for the node, also after preemption or scaling down and up. `leaveBehind` starts elsewhere without the data. Any writable claim or host path counts as data, except devices, sockets (by `type`, or untyped and ending in `.sock` or `.socket`) and paths under `/dev`, `/proc`, `/sys`, `/run` and `/var/run`. With `stay`, an update stops the old copy first, which requires `maxUnavailable` above 0, and does not begin if the new version does not fit the node. Rebalancing never moves a replica with data, and `followCarbon` does so only with `leaveBehind`.
                    enum:
                    - stay
                    - leaveBehind
                    - ''
                    nullable: true
                    type: string
                  disruptionBudget:
                    description: Limits how many replicas an update, restart, drain or move may make unavailable at a time.
                    nullable: true
                    properties:
                      maxUnavailable:
                        description: Maximum number of unavailable replicas, 0 to 256. Defaults to 1. With 0, no copy stops before its replacement is ready, which is impossible for `fence` services. With `each` it counts per cluster. Otherwise it counts over the fleet, and failed or unreachable replicas use it up. Unready old copies are all replaced as soon as one new copy has been ready.
                        maximum: 256
                        minimum: 0
                        nullable: true
                        type: integer
                    type: object
                  each:
                    description: Runs one replica per matching `node` or `cluster`, or per `source` that meets the first need, instead of `replicas`. A node or cluster is identified by name and keeps its replica index, until more than 256 have lost their replica. A cordoned node keeps its replica and is updated after `uncordon`. A replica stops at once if its node or cluster is drained, removed, renamed or no longer has the labels, or if `each` changes. After a change of selectors it stops as part of the rollout, once the new version serves somewhere. Labels set by the fleet's rules take effect at the next change or drain. Above about 2,000 replicas, the application is too large to be backed up on standbys.
                    enum:
                    - node
                    - cluster
                    - source
                    - ''
                    nullable: true
                    type: string
                  followCarbon:
                    description: Lets running replicas move to a cluster with much cleaner electricity. The old copy stops first. Requires the profile `Greenness`. Defaults to false.
                    nullable: true
                    type: boolean
                  lostAfter:
                    description: Time that a cluster may be disconnected from the home before its replicas are placed in other clusters, without their data. Must be above zero, and defaults to never. The disconnected cluster stops its `fence` replicas first. Its `autonomous` replicas keep running; see `onReconnect`.
                    nullable: true
                    type: string
                  minReady:
                    description: Time that a replica must be healthy to count as ready. Defaults to zero with a readiness or startup probe, and otherwise to 1s, or 3s for a pod. A replica that fails within 10s must outlast that attempt before it counts as ready again.
                    nullable: true
                    type: string
                  needs:
                    description: Devices and streams that each replica must reach, at most 8. A service's own list replaces the application's. Changing a need replaces the replicas.
                    items:
                      description: A service's need of one source, which is a device or a stream.
                      properties:
                        attributes:
                          additionalProperties:
                            type: string
                          description: Attributes that the source must have.
                          type: object
                        id:
                          description: Id of a specific source. Defaults to any source of the class.
                          nullable: true
                          type: string
                        maxAge:
                          description: Time that the source may go without new data. The class's `staleAfter` is both the default and the minimum.
                          nullable: true
                          type: string
                        preferred:
                          description: Lets a replica run without the source, preferring nodes with a short delay to one. Defaults to false.
                          nullable: true
                          type: boolean
                        source:
                          description: Name of the `SourceClass`. A service needs a class at most once.
                          type: string
                      required:
                      - source
                      type: object
                    nullable: true
                    type: array
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a node must have (`--label`), in addition to the pod spec's `nodeSelector`. The label `kubernetes.io/hostname` holds the node's name.
                    nullable: true
                    type: object
                  ocmPlacement:
                    description: Name of an Open Cluster Management `Placement` in the application's namespace that selects the clusters. It cannot be combined with `adoptAfter`.
                    nullable: true
                    type: string
                  onReconnect:
                    description: The copy to keep when a cluster returns after `lostAfter`. The default, `keepOriginal`, keeps the original, and `keepNewest` the replacement. `longestRunning` keeps the original unless it was rescheduled meanwhile. `bestScore` keeps the copy in the cluster with the larger share of free resources. While a kept original waits for the node with its data, the replacement serves. If the service has changed to `fence`, no new copy starts until the other is confirmed stopped or its cluster is declared lost.
                    enum:
                    - keepOriginal
                    - keepNewest
                    - longestRunning
                    - bestScore
                    - ''
                    nullable: true
                    type: string
                  overrides:
                    description: Different images, resources or replica counts for some clusters. Later entries win field by field, and a service's entries come after the application's. A change replaces only the affected replicas, and waves consist only of their clusters; jobs and services that follow another are updated everywhere. Relabelling a cluster so that other container overrides match starts a rollout (event `OverridesChanged`). Placement and quotas count the overridden resources.
                    items:
                      description: The differences of a service in some clusters. Where several entries match a cluster, the later one wins, field by field.
                      properties:
                        clusterSelector:
                          additionalProperties:
                            type: string
                          description: Labels that the clusters have. An empty selector matches all.
                          nullable: true
                          type: object
                        clusters:
                          description: Names of the clusters, instead of `clusterSelector`.
                          items:
                            type: string
                          type: array
                        containers:
                          description: Changes to containers and init containers. An unknown container, or a request that could exceed its limit, is refused.
                          items:
                            description: The differences of one container or init container.
                            properties:
                              image:
                                description: Container image.
                                nullable: true
                                type: string
                              name:
                                description: Name of the container in the pod spec.
                                type: string
                              resources:
                                description: Requests and limits. Amounts that are not given stay as they are.
                                properties:
                                  limits:
                                    additionalProperties:
                                      type: string
                                    description: Maximum resources that the container may use.
                                    type: object
                                  requests:
                                    additionalProperties:
                                      type: string
                                    description: Resources that the node reserves.
                                    type: object
                                type: object
                                x-kubernetes-preserve-unknown-fields: true
                            required:
                            - name
                            type: object
                          type: array
                        replicas:
                          description: 'Number of replicas in each matching cluster, for `each: cluster`. With `each: node` it may be 0, which excludes the cluster, or 1. Lowering it stops the newest replicas at once.'
                          minimum: 0
                          nullable: true
                          type: integer
                      type: object
                    type: array
                  partitionPolicy:
                    description: Behaviour when a replica's node is unreachable. A `fence` replica stops when the node's lease expires, before its replacement starts. An `autonomous` replica keeps running beside its replacement until the node returns. Defaults to `fence` with `statefulSet` or with a persistent volume such as a claim or a host path, and otherwise to `autonomous`. Changing it stops each old copy first, which requires `maxUnavailable` above 0.
                    enum:
                    - fence
                    - autonomous
                    - ''
                    nullable: true
                    type: string
                  replicas:
                    default: 1
                    description: Number of replicas of a service in the whole fleet, 0 to 256. Defaults to 1.
                    maximum: 256
                    minimum: 0
                    nullable: true
                    type: integer
                  residency:
                    description: The 1 to 16 regions in which the service may run. They are compared with the label `topology.kubernetes.io/region` of the node, or else of its cluster. A service also inherits the regions of its sources. Defaults to anywhere.
                    items:
                      type: string
                    nullable: true
                    type: array
                  rollout:
                    description: Staged rollout of changes across clusters. Defaults to no waves. Changing it replaces no replica.
                    nullable: true
                    properties:
                      autoRollback:
                        description: Restores the last completed version of all services when failed clusters stop the rollout. Requires `waves`, and defaults to false. Replica counts are kept, and changed jobs run again. Unreachable clusters and selectors that match nothing trigger no rollback. The restored manifest has the annotation `codeco.he-codeco.eu/rolled-back` and no `autoRollback`, so rollbacks cannot loop. If no completed version is in the history, or it is now invalid or refused by the fleet's rules, the rollout stays stopped (event `NotRolledBack`).
                        nullable: true
                        type: boolean
                      emergency:
                        description: A reason to ignore maintenance windows. It covers the apply that introduces this text and changes still in progress, but no later change. Waves still apply, and a new home obeys the windows again.
                        nullable: true
                        type: string
                      maxFailures:
                        description: Number of failed clusters to tolerate. Defaults to 0. A failed cluster still counts while it is unreachable. The rollout also stops if a whole wave fails, or if the number of clusters that become unreachable after the update exceeds both this number and the size of the wave, unless that is a group.
                        minimum: 0
                        nullable: true
                        type: integer
                      progressDeadline:
                        description: Time after which a cluster that makes no progress or is crash-looping counts as failed. Defaults to ten minutes.
                        nullable: true
                        type: string
                      soak:
                        description: Time that a wave must be healthy before the next one starts or the rollout completes. Defaults to 60s. It starts over if a replica or the home restarts.
                        nullable: true
                        type: string
                      waves:
                        description: 'The clusters that have the change at the end of each wave: a cumulative total such as 1 or "10%", or `{group: NAME}`. A final wave takes the rest. Each service has its own waves, which take clusters by name, starting with those that an earlier change broke. A cluster that is unreachable or outside its maintenance window is skipped and catches up later, but a wave needs at least one healthy cluster. A replica that is placed outside the admitted waves gets the last good version; with `each` and no such version, it waits for its wave. While a replica moves between clusters, no further cluster gets the change.'
                        items:
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                    type: object
                  schedule:
                    description: 'Schedule of a job: five cron fields as in a `CronJob`, a shortcut such as `@daily`, or `@every 10min`. Without it, a job runs at once. If both day fields are restricted, either may match. Sunday is 0 or 7. Steps restart with each pass of their field, so `*/90` in the minutes runs hourly. `@every` counts whole seconds from 1970, so `@every 1d` runs at midnight UTC. While it waits, the job is shown as `Scheduled`; in JSON its phase is `Finished`, with a `nextRunAt`.'
                    maxLength: 512
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: expected five fields as in a crontab ("30 2 * * mon-fri"), @daily, or @every 10min
                      rule: self.matches(r'(?is)^[^!-~]*(@(yearly|annually|monthly|weekly|daily|midnight|hourly|every .+)|(\b(0*[1-5]?[0-9])\b|[-+*?,]|/[+]?[0-9]+)+[^!-~]+(\b(0*(1?[0-9]|2[0-3]))\b|[-+*?,]|/[+]?[0-9]+)+[^!-~]+(\b(0*([1-9]|[12][0-9]|3[01]))\b|[-+*?,]|/[+]?[0-9]+)+[^!-~]+(\b(0*([1-9]|1[0-2])|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)\b|[-+*?,]|/[+]?[0-9]+)+[^!-~]+(\b(0*[0-7]|sun|mon|tue|wed|thu|fri|sat)\b|[-+*?,]|/[+]?[0-9]+)+)?[^!-~]*$')
                  services:
                    additionalProperties:
                      description: Placement constraints and partition behaviour of replicas.
                      properties:
                        admitBy:
                          description: 'Opts in to overcommit: with `use`, a node reserves the learned usage instead of the request. The reservation never exceeds the request, and limits are unchanged. The request still counts until there is a week of history, with `--learning off`, and on nodes that cannot measure or isolate replicas. A service''s own setting replaces the application''s as a whole. Changing it replaces the replicas.'
                          nullable: true
                          properties:
                            cpu:
                              description: Defaults to `request`. `use` reserves the mean of the week's hourly peaks, on a node where the peaks of all replicas fit in every hour. A replica that outgrows its node may be slowed down or moved.
                              enum:
                              - request
                              - use
                              - ''
                              nullable: true
                              type: string
                            memory:
                              description: Defaults to `request`. `use` reserves the week's peak plus 15%. A replica that outgrows its node may be moved or evicted.
                              enum:
                              - request
                              - use
                              - ''
                              nullable: true
                              type: string
                          type: object
                        autoscale:
                          description: 'Scales the service with its load, instead of `replicas`. The limits apply to the fleet, or to every cluster with `each: cluster`. Not allowed for jobs, `each: node` or `each: source`.'
                          nullable: true
                          properties:
                            max:
                              description: Maximum number of replicas, 1 to 256. Quotas count this number.
                              maximum: 256
                              minimum: 1
                              type: integer
                            metric:
                              description: A metric that each replica serves in the Prometheus text format.
                              nullable: true
                              properties:
                                name:
                                  description: Name of the metric, without labels.
                                  pattern: ^[a-zA-Z_:][a-zA-Z0-9_:]*$
                                  type: string
                                path:
                                  description: Path. Defaults to `/metrics`.
                                  nullable: true
                                  type: string
                                port:
                                  description: Port on which the replica serves the metric.
                                  maximum: 65535
                                  minimum: 0
                                  type: integer
                              required:
                              - name
                              - port
                              type: object
                            min:
                              description: 'Minimum number of replicas. Defaults to 1. Zero requires a signal that can be read without a replica: `connections`, `traffic` or `prometheus`.'
                              maximum: 256
                              minimum: 0
                              nullable: true
                              type: integer
                            mode:
                              description: The default, `ahead`, uses the scaling rule with the best record for this service, and may add replicas before the load rises. `reactive` uses only the rule of the Kubernetes autoscaler.
                              enum:
                              - ahead
                              - reactive
                              - ''
                              nullable: true
                              type: string
                            perReplica:
                              description: The load that one replica can serve, in the unit of the signal. Defaults to the request for `cpu` and `memory`.
                              x-kubernetes-preserve-unknown-fields: true
                            query:
                              description: A Prometheus query that returns the total load. `$cluster` stands for the name of the cluster.
                              nullable: true
                              type: string
                            signal:
                              description: 'The measure of load: `cpu` in cores, `memory` in bytes, open `connections` or `traffic` in bit/s on incoming channels, a `prometheus` query, or a `metric` that the replicas serve. Defaults to `prometheus` with a `query`, to `metric` with a `metric`, and otherwise to `cpu`.'
                              enum:
                              - cpu
                              - memory
                              - connections
                              - traffic
                              - prometheus
                              - metric
                              - ''
                              nullable: true
                              type: string
                            target:
                              description: The share of `perReplica` to aim for, in per cent, 10 to 100. Defaults to 80.
                              maximum: 100
                              minimum: 10
                              nullable: true
                              type: integer
                          required:
                          - max
                          type: object
                        backoffLimit:
                          description: Number of retries of a failed job run, 0 to 1000. Defaults to none with the restart policy `Never`, and to no limit with `OnFailure`. The backoff doubles from 0.1s to 30s. With a limit, each retry on Kubernetes is a new pod; the `process` runtime restarts only the failed container.
                          minimum: 0
                          nullable: true
                          type: integer
                        clusterSelector:
                          additionalProperties:
                            type: string
                          description: Labels that a cluster must have (`--cluster-label`). Every cluster also has `codeco.he-codeco.eu/cluster` with its name. Without `each`, a replica whose cluster no longer matches moves only at its next update or drain.
                          nullable: true
                          type: object
                        coldStart:
                          description: The way a `fence` service starts after its whole cluster was down. The default, `askHome`, waits until the home confirms that it has not moved. `alone` starts without the home and sets `CODECO_COLD_START=alone`; the service may then run twice if the cluster was declared lost or restored from a snapshot.
                          enum:
                          - askHome
                          - alone
                          - ''
                          nullable: true
                          type: string
                        dataPolicy:
                          description: Behaviour of a replica with data when its node cannot run it. The default, `stay`, waits for the node, also after preemption or scaling down and up. `leaveBehind` starts elsewhere without the data. Any writable claim or host path counts as data, except devices, sockets (by `type`, or untyped and ending in `.sock` or `.socket`) and paths under `/dev`, `/proc`, `/sys`, `/run` and `/var/run`. With `stay`, an update stops the old copy first, which requires `maxUnavailable` above 0, and does not begin if the new version does not fit the node. Rebalancing never moves a replica with data, and `followCarbon` does so only with `leaveBehind`.
                          enum:
                          - stay
                          - leaveBehind
                          - ''
                          nullable: true
                          type: string
                        disruptionBudget:
                          description: Limits how many replicas an update, restart, drain or move may make unavailable at a time.
                          nullable: true
                          properties:
                            maxUnavailable:
                              description: Maximum number of unavailable replicas, 0 to 256. Defaults to 1. With 0, no copy stops before its replacement is ready, which is impossible for `fence` services. With `each` it counts per cluster. Otherwise it counts over the fleet, and failed or unreachable replicas use it up. Unready old copies are all replaced as soon as one new copy has been ready.
                              maximum: 256
                              minimum: 0
                              nullable: true
                              type: integer
                          type: object
                        each:
                          description: Runs one replica per matching `node` or `cluster`, or per `source` that meets the first need, instead of `replicas`. A node or cluster is identified by name and keeps its replica index, until more than 256 have lost their replica. A cordoned node keeps its replica and is updated after `uncordon`. A replica stops at once if its node or cluster is drained, removed, renamed or no longer has the labels, or if `each` changes. After a change of selectors it stops as part of the rollout, once the new version serves somewhere. Labels set by the fleet's rules take effect at the next change or drain. Above about 2,000 replicas, the application is too large to be backed up on standbys.
                          enum:
                          - node
                          - cluster
                          - source
                          - ''
                          nullable: true
                          type: string
                        followCarbon:
                          description: Lets running replicas move to a cluster with much cleaner electricity. The old copy stops first. Requires the profile `Greenness`. Defaults to false.
                          nullable: true
                          type: boolean
                        lostAfter:
                          description: Time that a cluster may be disconnected from the home before its replicas are placed in other clusters, without their data. Must be above zero, and defaults to never. The disconnected cluster stops its `fence` replicas first. Its `autonomous` replicas keep running; see `onReconnect`.
                          nullable: true
                          type: string
                        minReady:
                          description: Time that a replica must be healthy to count as ready. Defaults to zero with a readiness or startup probe, and otherwise to 1s, or 3s for a pod. A replica that fails within 10s must outlast that attempt before it counts as ready again.
                          nullable: true
                          type: string
                        needs:
                          description: Devices and streams that each replica must reach, at most 8. A service's own list replaces the application's. Changing a need replaces the replicas.
                          items:
                            description: A service's need of one source, which is a device or a stream.
                            properties:
                              attributes:
                                additionalProperties:
                                  type: string
                                description: Attributes that the source must have.
                                type: object
                              id:
                                description: Id of a specific source. Defaults to any source of the class.
                                nullable: true
                                type: string
                              maxAge:
                                description: Time that the source may go without new data. The class's `staleAfter` is both the default and the minimum.
                                nullable: true
                                type: string
                              preferred:
                                description: Lets a replica run without the source, preferring nodes with a short delay to one. Defaults to false.
                                nullable: true
                                type: boolean
                              source:
                                description: Name of the `SourceClass`. A service needs a class at most once.
                                type: string
                            required:
                            - source
                            type: object
                          nullable: true
                          type: array
                        nodeSelector:
                          additionalProperties:
                            type: string
                          description: Labels that a node must have (`--label`), in addition to the pod spec's `nodeSelector`. The label `kubernetes.io/hostname` holds the node's name.
                          nullable: true
                          type: object
                        ocmPlacement:
                          description: Name of an Open Cluster Management `Placement` in the application's namespace that selects the clusters. It cannot be combined with `adoptAfter`.
                          nullable: true
                          type: string
                        onReconnect:
                          description: The copy to keep when a cluster returns after `lostAfter`. The default, `keepOriginal`, keeps the original, and `keepNewest` the replacement. `longestRunning` keeps the original unless it was rescheduled meanwhile. `bestScore` keeps the copy in the cluster with the larger share of free resources. While a kept original waits for the node with its data, the replacement serves. If the service has changed to `fence`, no new copy starts until the other is confirmed stopped or its cluster is declared lost.
                          enum:
                          - keepOriginal
                          - keepNewest
                          - longestRunning
                          - bestScore
                          - ''
                          nullable: true
                          type: string
                        overrides:
                          description: Different images, resources or replica counts for some clusters. Later entries win field by field, and a service's entries come after the application's. A change replaces only the affected replicas, and waves consist only of their clusters; jobs and services that follow another are updated everywhere. Relabelling a cluster so that other container overrides match starts a rollout (event `OverridesChanged`). Placement and quotas count the overridden resources.
                          items:
                            description: The differences of a service in some clusters. Where several entries match a cluster, the later one wins, field by field.
                            properties:
                              clusterSelector:
                                additionalProperties:
                                  type: string
                                description: Labels that the clusters have. An empty selector matches all.
                                nullable: true
                                type: object
                              clusters:
                                description: Names of the clusters, instead of `clusterSelector`.
                                items:
                                  type: string
                                type: array
                              containers:
                                description: Changes to containers and init containers. An unknown container, or a request that could exceed its limit, is refused.
                                items:
                                  description: The differences of one container or init container.
                                  properties:
                                    image:
                                      description: Container image.
                                      nullable: true
                                      type: string
                                    name:
                                      description: Name of the container in the pod spec.
                                      type: string
                                    resources:
                                      description: Requests and limits. Amounts that are not given stay as they are.
                                      properties:
                                        limits:
                                          additionalProperties:
                                            type: string
                                          description: Maximum resources that the container may use.
                                          type: object
                                        requests:
                                          additionalProperties:
                                            type: string
                                          description: Resources that the node reserves.
                                          type: object
                                      type: object
                                      x-kubernetes-preserve-unknown-fields: true
                                  required:
                                  - name
                                  type: object
                                type: array
                              replicas:
                                description: 'Number of replicas in each matching cluster, for `each: cluster`. With `each: node` it may be 0, which excludes the cluster, or 1. Lowering it stops the newest replicas at once.'
                                minimum: 0
                                nullable: true
                                type: integer
                            type: object
                          type: array
                        partitionPolicy:
                          description: Behaviour when a replica's node is unreachable. A `fence` replica stops when the node's lease expires, before its replacement starts. An `autonomous` replica keeps running beside its replacement until the node returns. Defaults to `fence` with `statefulSet` or with a persistent volume such as a claim or a host path, and otherwise to `autonomous`. Changing it stops each old copy first, which requires `maxUnavailable` above 0.
                          enum:
                          - fence
                          - autonomous
                          - ''
                          nullable: true
                          type: string
                        replicas:
                          description: Number of replicas of a service in the whole fleet, 0 to 256. Defaults to 1.
                          maximum: 256
                          minimum: 0
                          nullable: true
                          type: integer
                        residency:
                          description: The 1 to 16 regions in which the service may run. They are compared with the label `topology.kubernetes.io/region` of the node, or else of its cluster. A service also inherits the regions of its sources. Defaults to anywhere.
                          items:
                            type: string
                          nullable: true
                          type: array
                        schedule:
                          description: 'Schedule of a job: five cron fields as in a `CronJob`, a shortcut such as `@daily`, or `@every 10min`. Without it, a job runs at once. If both day fields are restricted, either may match. Sunday is 0 or 7. Steps restart with each pass of their field, so `*/90` in the minutes runs hourly. `@every` counts whole seconds from 1970, so `@every 1d` runs at midnight UTC. While it waits, the job is shown as `Scheduled`; in JSON its phase is `Finished`, with a `nextRunAt`.'
                          maxLength: 512
                          nullable: true
                          type: string
                          x-kubernetes-validations:
                          - message: expected five fields as in a crontab ("30 2 * * mon-fri"), @daily, or @every 10min
                            rule: self.matches(r'(?is)^[^!-~]*(@(yearly|annually|monthly|weekly|daily|midnight|hourly|every .+)|(\b(0*[1-5]?[0-9])\b|[-+*?,]|/[+]?[0-9]+)+[^!-~]+(\b(0*(1?[0-9]|2[0-3]))\b|[-+*?,]|/[+]?[0-9]+)+[^!-~]+(\b(0*([1-9]|[12][0-9]|3[01]))\b|[-+*?,]|/[+]?[0-9]+)+[^!-~]+(\b(0*([1-9]|1[0-2])|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)\b|[-+*?,]|/[+]?[0-9]+)+[^!-~]+(\b(0*[0-7]|sun|mon|tue|wed|thu|fri|sat)\b|[-+*?,]|/[+]?[0-9]+)+)?[^!-~]*$')
                        spread:
                          description: Hard limits on the replicas of a service per node, zone and cluster. Defaults to no limits.
                          nullable: true
                          properties:
                            maxPerCluster:
                              description: Maximum replicas per cluster, 1 to 256.
                              maximum: 256
                              minimum: 1
                              nullable: true
                              type: integer
                            maxPerNode:
                              description: Maximum replicas per node, 1 to 256.
                              maximum: 256
                              minimum: 1
                              nullable: true
                              type: integer
                            maxPerZone:
                              description: Maximum replicas per zone, 1 to 256. Nodes without the label `topology.kubernetes.io/zone` are excluded. Simultaneous placements in two clusters of one zone can exceed the limit.
                              maximum: 256
                              minimum: 1
                              nullable: true
                              type: integer
                          type: object
                        startWithin:
                          description: Time that a job may wait for cleaner electricity. Requires the profile `Greenness`. By default a job starts at once.
                          nullable: true
                          type: string
                        timeZone:
                          description: IANA time zone of the schedule, such as `Europe/Berlin`. Defaults to UTC. A time that daylight saving skips runs at the moment of the change, and a repeated time runs once. Schedules that match every hour keep their pace. The zone database is built in, so new rules arrive with an agent upgrade.
                          nullable: true
                          type: string
                        values:
                          additionalProperties:
                            additionalProperties:
                              type: string
                            type: object
                          description: 'Environment variables for all containers except init containers, keyed by `CLUSTER` or, with `each: node`, also by `CLUSTER/NODE`. Changing any value rolls out to all replicas.'
                          nullable: true
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: 'expected either replicas or each: with each, the matching nodes or clusters decide the number'
                        rule: '!has(self.replicas) || !has(self.each) || self.each == '''''
                      - message: 'expected either replicas or autoscale: with autoscale, the load decides the number'
                        rule: '!has(self.replicas) || !has(self.autoscale)'
                    description: Rules by service name. They override the application's rules field by field.
                    maxProperties: 64
                    type: object
                  spread:
                    description: Hard limits on the replicas of a service per node, zone and cluster. Defaults to no limits.
                    nullable: true
                    properties:
                      maxPerCluster:
                        description: Maximum replicas per cluster, 1 to 256.
                        maximum: 256
                        minimum: 1
                        nullable: true
                        type: integer
                      maxPerNode:
                        description: Maximum replicas per node, 1 to 256.
                        maximum: 256
                        minimum: 1
                        nullable: true
                        type: integer
                      maxPerZone:
                        description: Maximum replicas per zone, 1 to 256. Nodes without the label `topology.kubernetes.io/zone` are excluded. Simultaneous placements in two clusters of one zone can exceed the limit.
                        maximum: 256
                        minimum: 1
                        nullable: true
                        type: integer
                    type: object
                  startWithin:
                    description: Time that a job may wait for cleaner electricity. Requires the profile `Greenness`. By default a job starts at once.
                    nullable: true
                    type: string
                  timeZone:
                    description: IANA time zone of the schedule, such as `Europe/Berlin`. Defaults to UTC. A time that daylight saving skips runs at the moment of the change, and a repeated time runs once. Schedules that match every hour keep their pace. The zone database is built in, so new rules arrive with an agent upgrade.
                    nullable: true
                    type: string
                  values:
                    additionalProperties:
                      additionalProperties:
                        type: string
                      type: object
                    description: 'Environment variables for all containers except init containers, keyed by `CLUSTER` or, with `each: node`, also by `CLUSTER/NODE`. Changing any value rolls out to all replicas.'
                    nullable: true
                    type: object
                type: object
                x-kubernetes-validations:
                - message: 'expected either replicas or each: with each, the matching nodes or clusters decide the number'
                  rule: '!has(self.replicas) || self.replicas == 1 || !has(self.each) || self.each == '''''
                - message: 'expected either replicas or autoscale: with autoscale, the load decides the number'
                  rule: '!has(self.replicas) || self.replicas == 1 || !has(self.autoscale)'
              qosClass:
                description: Priority. `Gold` is placed before `Silver` and `BestEffort`, and a higher class may preempt a lower one. Defaults to `BestEffort`.
                enum:
                - Gold
                - Silver
                - BestEffort
                - ''
                nullable: true
                type: string
              securityClass:
                description: Minimum level that a node must declare with `--security`, in the order `Low`, `Medium`, `Good`, `High`. `Low` and the default, `None`, accept any node. Declarations are not verified, but the fleet's rules can cap them.
                enum:
                - High
                - Good
                - Medium
                - Low
                - None
                - ''
                nullable: true
                type: string
            required:
            - codecoapp-msspec
            type: object
          status:
            default:
              observedGeneration: -1
            description: Status of a `CodecoApp`.
            properties:
              carbon:
                description: Carbon dioxide equivalents of that energy, such as `1.10 g`. Absent if unknown.
                nullable: true
                type: string
              clusters:
                default: ''
                description: Comma-separated list of the clusters that run its replicas.
                type: string
              conditions:
                default: []
                description: '`Accepted`, `Ready` and `Healthy`, and those of `Reconciling`, `Stalled`, `Complete`, `Failed`, `RolledBack` and `Bypassed` that hold. An application with needs also has `SourcesAvailable`.'
                items:
                  description: A status condition of a Kubernetes object.
                  properties:
                    lastTransitionTime:
                      description: Time of the last status change.
                      type: string
                    message:
                      description: Human-readable explanation.
                      type: string
                    observedGeneration:
                      description: Generation of the object that the condition refers to.
                      type: integer
                    reason:
                      description: Machine-readable reason, in one word.
                      type: string
                    status:
                      description: '`True`, `False` or `Unknown`.'
                      type: string
                    type:
                      description: Condition type, such as `Ready`.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - observedGeneration
                  - reason
                  - status
                  - type
                  type: object
                type: array
              energy:
                description: Energy used so far, such as `12.0 kJ`. Absent if unknown.
                nullable: true
                type: string
              errorMsg:
                description: Description of the problem and its remedy.
                type: string
              observedGeneration:
                default: -1
                description: Generation of the object that this status describes; -1 until a hub has seen the object.
                type: integer
              placements:
                default: []
                description: Placement of each replica.
                items:
                  description: Placement of a replica.
                  properties:
                    clusterName:
                      description: Name of the cluster.
                      type: string
                    decision:
                      description: Id of the decision that placed the replica; `codeco explain` shows the reasons.
                      nullable: true
                      type: string
                    index:
                      description: Index of the replica, starting at 0.
                      minimum: 0
                      type: integer
                    nodeName:
                      description: Name of the node.
                      nullable: true
                      type: string
                    phase:
                      description: 'Phase of the replica: `Unknown` while its cluster is not heard, and `Scheduled` for a job that waits for its time.'
                      type: string
                    serviceName:
                      description: Name of the service.
                      type: string
                    sources:
                      description: The sources of the replica, as `CLASS/ID`.
                      items:
                        type: string
                      type: array
                  required:
                  - clusterName
                  - index
                  - phase
                  - serviceName
                  type: object
                type: array
              ready:
                default: ''
                description: Ready replicas out of the desired number, such as `2/3`.
                type: string
              replicas:
                description: Replicas of each service that `spec.placement.replicas` counts, ready or not. Absent without such a service.
                minimum: 0
                nullable: true
                type: integer
              selector:
                description: Label selector of the pods of those services, for autoscalers.
                nullable: true
                type: string
              status:
                description: Overall state of the application.
                enum:
                - OK
                - Warning
                - Error
                - ''
                type: string
            required:
            - observedGeneration
            type: object
            x-kubernetes-preserve-unknown-fields: true
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.placement.replicas
        statusReplicasPath: .status.replicas
      status: {}
