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
                description: Energy limit as a percentage of the infrastructure's maximum, 0 to 100, as a string.
                maxLength: 3
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: expected per cent of the most energy of the infrastructure, 0 to 100, such as "50"
                  rule: self.matches('^([0-9]{1,2}|100)?$')
              appFailureTolerance:
                description: Failures that the application should survive.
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
                      description: Programs that a node fetches by URL and checksum. Only the runtime `process` uses them.
                      items:
                        description: An executable file on a web server. The containers of the service find it in their `PATH`.
                        properties:
                          architecture:
                            description: The architecture of the nodes that take this file, such as `arm64`. Defaults to those without an entry of their own.
                            nullable: true
                            type: string
                          name:
                            description: The name by which commands call it.
                            type: string
                          sha256:
                            description: Its SHA-256, 64 hexadecimal digits.
                            type: string
                          url:
                            description: Its URL, with `https` or `http`.
                            type: string
                        required:
                        - name
                        - sha256
                        - url
                        type: object
                      type: array
                    service:
                      description: The Service that leads to the pods. Only Kubernetes uses it.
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
                                description: Size of a frame in bytes.
                                nullable: true
                                type: string
                              maxDelay:
                                description: Maximum one-way delay (`10s`, `10e-3`; seconds if no unit is given).
                                nullable: true
                                type: string
                              minBandwidth:
                                description: Minimum bandwidth in bit/s (`5M`).
                                nullable: true
                                type: string
                              sendInterval:
                                description: Time between two frames (seconds if no unit is given).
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
                                description: Application of the receiver. Defaults to this application.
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
                            description: Bandwidth reservation class.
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
                      description: Name, unique in the application (RFC 1123 label).
                      maxLength: 63
                      type: string
                    statefulSet:
                      description: Stable host names and per-replica claims, as in a Kubernetes `StatefulSet`.
                      nullable: true
                      properties:
                        serviceName:
                          description: Name of the governing headless Service, which is the subdomain of each replica.
                          nullable: true
                          type: string
                        volumeClaimTemplates:
                          description: Templates of `PersistentVolumeClaims`. Replica N mounts the claim `<template>-<service>-N`.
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
                description: Required compliance level.
                enum:
                - High
                - Medium
                - Low
                - ''
                nullable: true
                type: string
              contents:
                description: The contents that travel, as the home has pinned them. If this is left out, an object that is no longer given keeps its content. An empty list lets only the given objects travel.
                items:
                  description: The content with which an object travels.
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
                description: The digests to which the home has pinned the tags of images. If this is left out, a tag keeps the digest that it has. If it is given, the home looks up each tag that it does not list.
                items:
                  description: The digest for which a tag stands in one version of an application.
                  properties:
                    digest:
                      description: Digest of its index or manifest, such as `sha256:` and 64 digits. Left out if the tag is not pinned.
                      nullable: true
                      type: string
                    name:
                      description: The image as the pod spec or an override writes it.
                      type: string
                  required:
                  - name
                  type: object
                nullable: true
                type: array
              objects:
                description: Further objects of this namespace that travel to the clusters that run the application, such as an Ingress. The ConfigMaps, Secrets and service accounts that pod specs name need no entry.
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
                description: Main optimisation goal of placement.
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
                description: Replica counts, placement constraints and partition behaviour.
                nullable: true
                properties:
                  admitBy:
                    description: Consent to be admitted to a node by learned use in place of the request.
                    nullable: true
                    properties:
                      cpu:
                        description: For CPU. With `use`, a copy that uses more than was learned may be slowed down or moved.
                        enum:
                        - request
                        - use
                        - ''
                        nullable: true
                        type: string
                      memory:
                        description: For memory. With `use`, a copy that uses more than was learned may be moved or evicted.
                        enum:
                        - request
                        - use
                        - ''
                        nullable: true
                        type: string
                    type: object
                  adoptAfter:
                    description: Time for which the application's home may be unreachable before another member adopts the application. Defaults to never. Only allowed if no service uses `fence`.
                    nullable: true
                    type: string
                  autoscale:
                    description: Limits between which the number of replicas follows the load, in place of `replicas`.
                    nullable: true
                    properties:
                      max:
                        description: Most replicas, 1 to 256.
                        maximum: 256
                        minimum: 1
                        type: integer
                      metric:
                        description: A metric that each copy serves in Prometheus' text format.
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
                            description: Port of the copy.
                            maximum: 65535
                            minimum: 0
                            type: integer
                        required:
                        - name
                        - port
                        type: object
                      min:
                        description: 'Fewest replicas. Defaults to 1. Zero needs a signal that can be read without a copy: `connections`, `traffic` or `prometheus`.'
                        maximum: 256
                        minimum: 0
                        nullable: true
                        type: integer
                      mode:
                        description: The rules on offer. Defaults to `ahead`.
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
                        description: A query of Prometheus that gives the total load. `$cluster` stands for the name of the cluster.
                        nullable: true
                        type: string
                      signal:
                        description: The measure of load. Defaults to `prometheus` with a `query`, to `metric` with a `metric`, and else to `cpu`.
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
                    description: Number of times that a failed run of a job is retried, 0 to 1000. Defaults to none with the restart policy `Never`, and to no limit with `OnFailure`.
                    minimum: 0
                    nullable: true
                    type: integer
                  clusterSelector:
                    additionalProperties:
                      type: string
                    description: Labels a cluster must have.
                    nullable: true
                    type: object
                  coldStart:
                    description: Start-up behaviour of a `fence` service after its whole cluster was down.
                    enum:
                    - askHome
                    - alone
                    - ''
                    nullable: true
                    type: string
                  dataPolicy:
                    description: Behaviour of a replica with a claim or a host path when its node cannot run it.
                    enum:
                    - stay
                    - leaveBehind
                    - ''
                    nullable: true
                    type: string
                  disruptionBudget:
                    description: Limit on the copies that an update or a drain may make unavailable at a time.
                    nullable: true
                    properties:
                      maxUnavailable:
                        description: Maximum number of unavailable copies, 0 to 256. Defaults to 1. With 0, no copy is stopped before its replacement is ready; this is impossible for `fence` services, which must stop first.
                        maximum: 256
                        minimum: 0
                        nullable: true
                        type: integer
                    type: object
                  each:
                    description: One replica for each matching node, cluster or source, in place of `replicas`.
                    enum:
                    - node
                    - cluster
                    - source
                    - ''
                    nullable: true
                    type: string
                  followCarbon:
                    description: True if running copies may move to a cluster with much cleaner electricity. Each stops before its successor starts. Needs the profile `Greenness`.
                    nullable: true
                    type: boolean
                  lostAfter:
                    description: Time for which an unreachable cluster keeps its right to run a replica. Defaults to no limit.
                    nullable: true
                    type: string
                  minReady:
                    description: Time for which a copy must be healthy to count as ready. Defaults to a short delay without a probe, and to zero with one.
                    nullable: true
                    type: string
                  needs:
                    description: Devices and streams that each copy must reach, at most 8. A service's own list replaces that for all.
                    items:
                      description: A service's need of one source, which is a device or a stream.
                      properties:
                        attributes:
                          additionalProperties:
                            type: string
                          description: Attributes that the source must have.
                          type: object
                        id:
                          description: Id of the one source that will do. Defaults to any of the class.
                          nullable: true
                          type: string
                        maxAge:
                          description: Longest silence of the source that the service accepts. Defaults to the class's `staleAfter`.
                          nullable: true
                          type: string
                        preferred:
                          description: True if a copy may run without the source. Nodes with a short delay to one are then preferred.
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
                    description: Labels a node must have, in addition to the pod spec's `nodeSelector`.
                    nullable: true
                    type: object
                  ocmPlacement:
                    description: Name of a `Placement` of Open Cluster Management, in the application's namespace, that selects the clusters.
                    nullable: true
                    type: string
                  onReconnect:
                    description: Selects the copy to keep if two exist after a partition.
                    enum:
                    - keepOriginal
                    - keepNewest
                    - longestRunning
                    - bestScore
                    - ''
                    nullable: true
                    type: string
                  overrides:
                    description: Other images, resources or numbers of replicas for some clusters. A service's own entries come after those for all services, and later entries win.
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
                          description: Names of the clusters, in place of `clusterSelector`.
                          items:
                            type: string
                          type: array
                        containers:
                          description: Changes of containers and init containers.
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
                          description: 'Number of replicas in each of these clusters, for `each: cluster`. With 0 a cluster is left out, also for `each: node`.'
                          minimum: 0
                          nullable: true
                          type: integer
                      type: object
                    type: array
                  partitionPolicy:
                    description: Behaviour of a copy while its node is cut off.
                    enum:
                    - fence
                    - autonomous
                    - ''
                    nullable: true
                    type: string
                  replicas:
                    description: Number of replicas, 0 to 256. Defaults to 1.
                    maximum: 256
                    minimum: 0
                    nullable: true
                    type: integer
                  residency:
                    description: Regions (`topology.kubernetes.io/region`) allowed to hold the service's copies and therefore its data. At most 16.
                    items:
                      type: string
                    nullable: true
                    type: array
                  rollout:
                    description: The pace at which a change reaches the clusters.
                    nullable: true
                    properties:
                      autoRollback:
                        description: True if a change that fails is replaced by the last version that was complete. Defaults to false.
                        nullable: true
                        type: boolean
                      emergency:
                        description: A reason to ignore the clusters' maintenance windows. It covers the apply that introduces this text, and no later change.
                        nullable: true
                        type: string
                      maxFailures:
                        description: Number of failed clusters that do not stop the rollout. Defaults to 0.
                        minimum: 0
                        nullable: true
                        type: integer
                      progressDeadline:
                        description: Time after which a cluster that makes no progress counts as failed. Defaults to ten minutes.
                        nullable: true
                        type: string
                      soak:
                        description: Time for which a wave must be healthy before the next one starts. Defaults to one minute.
                        nullable: true
                        type: string
                      waves:
                        description: 'The clusters that have the change at the end of each wave: a total such as 1 or "10%", or `{group: NAME}`. A last wave takes all others.'
                        items:
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                    type: object
                  schedule:
                    description: Schedule of a job, in cron format.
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
                          description: Consent to be admitted to a node by learned use in place of the request.
                          nullable: true
                          properties:
                            cpu:
                              description: For CPU. With `use`, a copy that uses more than was learned may be slowed down or moved.
                              enum:
                              - request
                              - use
                              - ''
                              nullable: true
                              type: string
                            memory:
                              description: For memory. With `use`, a copy that uses more than was learned may be moved or evicted.
                              enum:
                              - request
                              - use
                              - ''
                              nullable: true
                              type: string
                          type: object
                        autoscale:
                          description: Limits between which the number of replicas follows the load, in place of `replicas`.
                          nullable: true
                          properties:
                            max:
                              description: Most replicas, 1 to 256.
                              maximum: 256
                              minimum: 1
                              type: integer
                            metric:
                              description: A metric that each copy serves in Prometheus' text format.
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
                                  description: Port of the copy.
                                  maximum: 65535
                                  minimum: 0
                                  type: integer
                              required:
                              - name
                              - port
                              type: object
                            min:
                              description: 'Fewest replicas. Defaults to 1. Zero needs a signal that can be read without a copy: `connections`, `traffic` or `prometheus`.'
                              maximum: 256
                              minimum: 0
                              nullable: true
                              type: integer
                            mode:
                              description: The rules on offer. Defaults to `ahead`.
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
                              description: A query of Prometheus that gives the total load. `$cluster` stands for the name of the cluster.
                              nullable: true
                              type: string
                            signal:
                              description: The measure of load. Defaults to `prometheus` with a `query`, to `metric` with a `metric`, and else to `cpu`.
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
                          description: Number of times that a failed run of a job is retried, 0 to 1000. Defaults to none with the restart policy `Never`, and to no limit with `OnFailure`.
                          minimum: 0
                          nullable: true
                          type: integer
                        clusterSelector:
                          additionalProperties:
                            type: string
                          description: Labels a cluster must have.
                          nullable: true
                          type: object
                        coldStart:
                          description: Start-up behaviour of a `fence` service after its whole cluster was down.
                          enum:
                          - askHome
                          - alone
                          - ''
                          nullable: true
                          type: string
                        dataPolicy:
                          description: Behaviour of a replica with a claim or a host path when its node cannot run it.
                          enum:
                          - stay
                          - leaveBehind
                          - ''
                          nullable: true
                          type: string
                        disruptionBudget:
                          description: Limit on the copies that an update or a drain may make unavailable at a time.
                          nullable: true
                          properties:
                            maxUnavailable:
                              description: Maximum number of unavailable copies, 0 to 256. Defaults to 1. With 0, no copy is stopped before its replacement is ready; this is impossible for `fence` services, which must stop first.
                              maximum: 256
                              minimum: 0
                              nullable: true
                              type: integer
                          type: object
                        each:
                          description: One replica for each matching node, cluster or source, in place of `replicas`.
                          enum:
                          - node
                          - cluster
                          - source
                          - ''
                          nullable: true
                          type: string
                        followCarbon:
                          description: True if running copies may move to a cluster with much cleaner electricity. Each stops before its successor starts. Needs the profile `Greenness`.
                          nullable: true
                          type: boolean
                        lostAfter:
                          description: Time for which an unreachable cluster keeps its right to run a replica. Defaults to no limit.
                          nullable: true
                          type: string
                        minReady:
                          description: Time for which a copy must be healthy to count as ready. Defaults to a short delay without a probe, and to zero with one.
                          nullable: true
                          type: string
                        needs:
                          description: Devices and streams that each copy must reach, at most 8. A service's own list replaces that for all.
                          items:
                            description: A service's need of one source, which is a device or a stream.
                            properties:
                              attributes:
                                additionalProperties:
                                  type: string
                                description: Attributes that the source must have.
                                type: object
                              id:
                                description: Id of the one source that will do. Defaults to any of the class.
                                nullable: true
                                type: string
                              maxAge:
                                description: Longest silence of the source that the service accepts. Defaults to the class's `staleAfter`.
                                nullable: true
                                type: string
                              preferred:
                                description: True if a copy may run without the source. Nodes with a short delay to one are then preferred.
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
                          description: Labels a node must have, in addition to the pod spec's `nodeSelector`.
                          nullable: true
                          type: object
                        ocmPlacement:
                          description: Name of a `Placement` of Open Cluster Management, in the application's namespace, that selects the clusters.
                          nullable: true
                          type: string
                        onReconnect:
                          description: Selects the copy to keep if two exist after a partition.
                          enum:
                          - keepOriginal
                          - keepNewest
                          - longestRunning
                          - bestScore
                          - ''
                          nullable: true
                          type: string
                        overrides:
                          description: Other images, resources or numbers of replicas for some clusters. A service's own entries come after those for all services, and later entries win.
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
                                description: Names of the clusters, in place of `clusterSelector`.
                                items:
                                  type: string
                                type: array
                              containers:
                                description: Changes of containers and init containers.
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
                                description: 'Number of replicas in each of these clusters, for `each: cluster`. With 0 a cluster is left out, also for `each: node`.'
                                minimum: 0
                                nullable: true
                                type: integer
                            type: object
                          type: array
                        partitionPolicy:
                          description: Behaviour of a copy while its node is cut off.
                          enum:
                          - fence
                          - autonomous
                          - ''
                          nullable: true
                          type: string
                        replicas:
                          description: Number of replicas, 0 to 256. Defaults to 1.
                          maximum: 256
                          minimum: 0
                          nullable: true
                          type: integer
                        residency:
                          description: Regions (`topology.kubernetes.io/region`) allowed to hold the service's copies and therefore its data. At most 16.
                          items:
                            type: string
                          nullable: true
                          type: array
                        schedule:
                          description: Schedule of a job, in cron format.
                          maxLength: 512
                          nullable: true
                          type: string
                          x-kubernetes-validations:
                          - message: expected five fields as in a crontab ("30 2 * * mon-fri"), @daily, or @every 10min
                            rule: self.matches(r'(?is)^[^!-~]*(@(yearly|annually|monthly|weekly|daily|midnight|hourly|every .+)|(\b(0*[1-5]?[0-9])\b|[-+*?,]|/[+]?[0-9]+)+[^!-~]+(\b(0*(1?[0-9]|2[0-3]))\b|[-+*?,]|/[+]?[0-9]+)+[^!-~]+(\b(0*([1-9]|[12][0-9]|3[01]))\b|[-+*?,]|/[+]?[0-9]+)+[^!-~]+(\b(0*([1-9]|1[0-2])|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)\b|[-+*?,]|/[+]?[0-9]+)+[^!-~]+(\b(0*[0-7]|sun|mon|tue|wed|thu|fri|sat)\b|[-+*?,]|/[+]?[0-9]+)+)?[^!-~]*$')
                        spread:
                          description: Limits on the number of copies per node, zone and cluster.
                          nullable: true
                          properties:
                            maxPerCluster:
                              description: Maximum copies per cluster.
                              maximum: 256
                              minimum: 1
                              nullable: true
                              type: integer
                            maxPerNode:
                              description: Maximum copies per node.
                              maximum: 256
                              minimum: 1
                              nullable: true
                              type: integer
                            maxPerZone:
                              description: Maximum copies per zone (node label `topology.kubernetes.io/zone`).
                              maximum: 256
                              minimum: 1
                              nullable: true
                              type: integer
                          type: object
                        startWithin:
                          description: Time for which a job may wait for cleaner electricity. Needs the profile `Greenness`.
                          nullable: true
                          type: string
                        timeZone:
                          description: IANA name of the time zone of the schedule, such as `Europe/Berlin`. Defaults to UTC.
                          nullable: true
                          type: string
                        values:
                          additionalProperties:
                            additionalProperties:
                              type: string
                            type: object
                          description: 'Variables per location, keyed by `CLUSTER` or, with `each: node`, also by `CLUSTER/NODE`.'
                          nullable: true
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: 'expected either replicas or each: with each, the matching nodes or clusters decide the number'
                        rule: '!has(self.replicas) || !has(self.each) || self.each == '''''
                      - message: 'expected either replicas or autoscale: with autoscale, the load decides the number'
                        rule: '!has(self.replicas) || !has(self.autoscale)'
                    description: Rules by service name.
                    maxProperties: 64
                    type: object
                  spread:
                    description: Limits on the number of copies per node, zone and cluster.
                    nullable: true
                    properties:
                      maxPerCluster:
                        description: Maximum copies per cluster.
                        maximum: 256
                        minimum: 1
                        nullable: true
                        type: integer
                      maxPerNode:
                        description: Maximum copies per node.
                        maximum: 256
                        minimum: 1
                        nullable: true
                        type: integer
                      maxPerZone:
                        description: Maximum copies per zone (node label `topology.kubernetes.io/zone`).
                        maximum: 256
                        minimum: 1
                        nullable: true
                        type: integer
                    type: object
                  startWithin:
                    description: Time for which a job may wait for cleaner electricity. Needs the profile `Greenness`.
                    nullable: true
                    type: string
                  timeZone:
                    description: IANA name of the time zone of the schedule, such as `Europe/Berlin`. Defaults to UTC.
                    nullable: true
                    type: string
                  values:
                    additionalProperties:
                      additionalProperties:
                        type: string
                      type: object
                    description: 'Variables per location, keyed by `CLUSTER` or, with `each: node`, also by `CLUSTER/NODE`.'
                    nullable: true
                    type: object
                type: object
                x-kubernetes-validations:
                - message: 'expected either replicas or each: with each, the matching nodes or clusters decide the number'
                  rule: '!has(self.replicas) || !has(self.each) || self.each == '''''
                - message: 'expected either replicas or autoscale: with autoscale, the load decides the number'
                  rule: '!has(self.replicas) || !has(self.autoscale)'
              qosClass:
                description: Quality of service.
                enum:
                - Gold
                - Silver
                - BestEffort
                - ''
                nullable: true
                type: string
              securityClass:
                description: Required security level.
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
                description: '`Accepted` and `Ready`, and those of `Reconciling`, `Stalled`, `Complete`, `Failed`, `RolledBack` and `Bypassed` that hold. An application with needs also has `SourcesAvailable`.'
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
