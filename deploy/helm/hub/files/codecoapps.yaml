# Made from the types of protocol::api: CODECO_RENEW_CRDS=1 cargo test -p codeco-hub --lib definitions
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: codecoapps.codeco.he-codeco.eu
spec:
  group: codeco.he-codeco.eu
  names:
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
    - description: How it stands
      jsonPath: .status.status
      name: Status
      type: string
    - description: Where its replicas are
      jsonPath: .status.clusters
      name: Clusters
      type: string
    - description: Since when it is wanted
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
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
            description: What is wanted of an application.
            properties:
              appEnergyLimit:
                description: Per cent of the most energy of the infrastructure, 0 to 100, as text.
                maxLength: 3
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: expected per cent of the most energy of the infrastructure, 0 to 100, such as "50"
                  rule: self.matches('^([0-9]{1,2}|100)?$')
              appFailureTolerance:
                description: How well failures are borne.
                enum:
                - High
                - Medium
                - Low
                - ''
                nullable: true
                type: string
              appName:
                description: Name under which channels of the manifest may speak of this application; the metadata's name does as well.
                nullable: true
                type: string
              codecoapp-msspec:
                description: The services, 1 to `SERVICES_MAX`.
                items:
                  description: One service.
                  properties:
                    nwbandwidth:
                      description: Of an earlier version. Nothing reads it.
                      type: string
                    nwlatency:
                      description: Of an earlier version. Nothing reads it.
                      type: string
                    podspec:
                      description: 'What each replica runs: a PodSpec of core/v1. What is not read here reaches the cluster untouched.'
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
                    serviceChannels:
                      description: Channels that leave this service, at most `CHANNELS_PER_SERVICE_MAX`.
                      items:
                        description: A directed demand for traffic to another service.
                        properties:
                          advancedChannelSettings:
                            description: Bandwidth and delay.
                            nullable: true
                            properties:
                              bandwidth:
                                description: The same under the name newer manifests use.
                                nullable: true
                                type: string
                              frameSize:
                                description: Size of a frame in bytes.
                                nullable: true
                                type: string
                              maxDelay:
                                description: Longest one-way delay (`10s`, `10e-3`; seconds when bare).
                                nullable: true
                                type: string
                              minBandwidth:
                                description: Least bandwidth in bit/s (`5M`).
                                nullable: true
                                type: string
                              sendInterval:
                                description: Time between two frames (seconds when bare).
                                nullable: true
                                type: string
                            type: object
                          chanelName:
                            description: The same as channelName, as samples write it.
                            type: string
                          channelName:
                            description: Name, unique among the channels of its service; made of the two services if unset.
                            nullable: true
                            type: string
                          otherService:
                            description: The receiver.
                            properties:
                              appName:
                                description: Another application; unset is this one.
                                nullable: true
                                type: string
                              port:
                                description: Port it listens on.
                                maximum: 65535
                                minimum: 0
                                nullable: true
                                type: integer
                              serviceName:
                                description: The service.
                                type: string
                            required:
                            - serviceName
                            type: object
                          serviceClass:
                            description: Whether bandwidth is reserved.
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
                description: Compliance demanded.
                enum:
                - High
                - Medium
                - Low
                - ''
                nullable: true
                type: string
              performanceProfile:
                description: What placement weighs most.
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
                description: Replicas, where they may run, and what a partition may cost.
                nullable: true
                properties:
                  adoptAfter:
                    description: How long the application's home may be silent before another member becomes its home; unset is for ever. Only where no service is fenced.
                    nullable: true
                    type: string
                  clusterSelector:
                    additionalProperties:
                      type: string
                    description: Labels a cluster must have.
                    nullable: true
                    type: object
                  coldStart:
                    description: The start of a `fence` service after its whole cluster was off.
                    enum:
                    - askHome
                    - alone
                    - ''
                    nullable: true
                    type: string
                  disruptionBudget:
                    description: How many copies a change or a drain may take away at a time.
                    nullable: true
                    properties:
                      maxUnavailable:
                        description: 0 to `REPLICAS_PER_SERVICE_MAX`; unset is `MAX_UNAVAILABLE_DEFAULT`. With 0 no copy is stopped before another one is ready, which services that must be stopped first (`fence`) cannot have.
                        minimum: 0
                        nullable: true
                        type: integer
                    type: object
                  each:
                    description: One replica for each matching node or cluster, in place of `replicas`.
                    enum:
                    - node
                    - cluster
                    - ''
                    nullable: true
                    type: string
                  lostAfter:
                    description: How long a silent cluster keeps its right to a replica; unset is for ever.
                    nullable: true
                    type: string
                  minReady:
                    description: Time that a copy must have run well to count as ready; unset is a moment without a probe, and none with one.
                    nullable: true
                    type: string
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels a node must have, beside those of the pod spec.
                    nullable: true
                    type: object
                  onReconnect:
                    description: Which of two copies stays.
                    enum:
                    - keepOriginal
                    - keepNewest
                    - longestRunning
                    - bestScore
                    - ''
                    nullable: true
                    type: string
                  partitionPolicy:
                    description: What a copy may do while cut off.
                    enum:
                    - fence
                    - autonomous
                    - ''
                    nullable: true
                    type: string
                  replicas:
                    description: How many copies, 0 to `REPLICAS_PER_SERVICE_MAX`; unset is `REPLICAS_DEFAULT`.
                    minimum: 0
                    nullable: true
                    type: integer
                  residency:
                    description: Regions (`topology.kubernetes.io/region`) its copies, and so its data, may be in, at most sixteen.
                    items:
                      type: string
                    nullable: true
                    type: array
                  schedule:
                    description: Times at which a job runs, as in a crontab, in UTC.
                    nullable: true
                    type: string
                  services:
                    additionalProperties:
                      description: Where replicas may run, and what a partition may cost.
                      properties:
                        clusterSelector:
                          additionalProperties:
                            type: string
                          description: Labels a cluster must have.
                          nullable: true
                          type: object
                        coldStart:
                          description: The start of a `fence` service after its whole cluster was off.
                          enum:
                          - askHome
                          - alone
                          - ''
                          nullable: true
                          type: string
                        disruptionBudget:
                          description: How many copies a change or a drain may take away at a time.
                          nullable: true
                          properties:
                            maxUnavailable:
                              description: 0 to `REPLICAS_PER_SERVICE_MAX`; unset is `MAX_UNAVAILABLE_DEFAULT`. With 0 no copy is stopped before another one is ready, which services that must be stopped first (`fence`) cannot have.
                              minimum: 0
                              nullable: true
                              type: integer
                          type: object
                        each:
                          description: One replica for each matching node or cluster, in place of `replicas`.
                          enum:
                          - node
                          - cluster
                          - ''
                          nullable: true
                          type: string
                        lostAfter:
                          description: How long a silent cluster keeps its right to a replica; unset is for ever.
                          nullable: true
                          type: string
                        minReady:
                          description: Time that a copy must have run well to count as ready; unset is a moment without a probe, and none with one.
                          nullable: true
                          type: string
                        nodeSelector:
                          additionalProperties:
                            type: string
                          description: Labels a node must have, beside those of the pod spec.
                          nullable: true
                          type: object
                        onReconnect:
                          description: Which of two copies stays.
                          enum:
                          - keepOriginal
                          - keepNewest
                          - longestRunning
                          - bestScore
                          - ''
                          nullable: true
                          type: string
                        partitionPolicy:
                          description: What a copy may do while cut off.
                          enum:
                          - fence
                          - autonomous
                          - ''
                          nullable: true
                          type: string
                        replicas:
                          description: How many copies, 0 to `REPLICAS_PER_SERVICE_MAX`; unset is `REPLICAS_DEFAULT`.
                          minimum: 0
                          nullable: true
                          type: integer
                        residency:
                          description: Regions (`topology.kubernetes.io/region`) its copies, and so its data, may be in, at most sixteen.
                          items:
                            type: string
                          nullable: true
                          type: array
                        schedule:
                          description: Times at which a job runs, as in a crontab, in UTC.
                          nullable: true
                          type: string
                        spread:
                          description: How close together copies may be.
                          nullable: true
                          properties:
                            maxPerCluster:
                              description: In one cluster.
                              minimum: 0
                              nullable: true
                              type: integer
                            maxPerNode:
                              description: On one node.
                              minimum: 0
                              nullable: true
                              type: integer
                            maxPerZone:
                              description: In one zone (node label `topology.kubernetes.io/zone`).
                              minimum: 0
                              nullable: true
                              type: integer
                          type: object
                        values:
                          additionalProperties:
                            additionalProperties:
                              type: string
                            type: object
                          description: 'Variables by place: `CLUSTER`, or with `each: node` also `CLUSTER/NODE`.'
                          nullable: true
                          type: object
                      type: object
                    description: Rules by service name.
                    type: object
                  spread:
                    description: How close together copies may be.
                    nullable: true
                    properties:
                      maxPerCluster:
                        description: In one cluster.
                        minimum: 0
                        nullable: true
                        type: integer
                      maxPerNode:
                        description: On one node.
                        minimum: 0
                        nullable: true
                        type: integer
                      maxPerZone:
                        description: In one zone (node label `topology.kubernetes.io/zone`).
                        minimum: 0
                        nullable: true
                        type: integer
                    type: object
                  values:
                    additionalProperties:
                      additionalProperties:
                        type: string
                      type: object
                    description: 'Variables by place: `CLUSTER`, or with `each: node` also `CLUSTER/NODE`.'
                    nullable: true
                    type: object
                type: object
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
                description: Security demanded.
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
            description: Status of a `CodecoApp`.
            properties:
              clusters:
                default: ''
                description: Clusters in which it has replicas, for people.
                type: string
              conditions:
                default: []
                description: Conditions as Kubernetes has them.
                items:
                  description: A condition of an object of Kubernetes.
                  properties:
                    lastTransitionTime:
                      description: Since when it is so.
                      type: string
                    message:
                      description: Why, for people.
                      type: string
                    observedGeneration:
                      description: Generation of the object that it is about.
                      type: integer
                    reason:
                      description: Why, in one word.
                      type: string
                    status:
                      description: '`True` or `False`.'
                      type: string
                    type:
                      description: What it is about, such as `Ready`.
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
                description: 'What it has used, for people: `12.0 kJ`. Not there where nobody knows.'
                nullable: true
                type: string
              errorMsg:
                description: What is wrong, and what to do.
                type: string
              observedGeneration:
                description: Generation of the object that this is about.
                type: integer
              placements:
                default: []
                description: Where each replica is.
                items:
                  description: Where a replica is.
                  properties:
                    clusterName:
                      description: Cluster.
                      type: string
                    decision:
                      description: 'The decision that put it there: `codeco explain` tells why.'
                      nullable: true
                      type: string
                    index:
                      description: Number of the copy, from 0.
                      minimum: 0
                      type: integer
                    nodeName:
                      description: Node.
                      nullable: true
                      type: string
                    phase:
                      description: How it stands.
                      type: string
                    serviceName:
                      description: Service.
                      type: string
                  required:
                  - clusterName
                  - index
                  - phase
                  - serviceName
                  type: object
                type: array
              ready:
                default: ''
                description: 'Replicas ready, of those wanted: `2/3`.'
                type: string
              status:
                description: How it stands, in one word.
                enum:
                - OK
                - Warning
                - Error
                - ''
                type: string
            required:
            - observedGeneration
            - status
            type: object
            x-kubernetes-preserve-unknown-fields: true
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
