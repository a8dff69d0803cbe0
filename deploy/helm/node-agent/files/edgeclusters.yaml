# Made from the types of protocol::api: CODECO_RENEW_CRDS=1 cargo test -p codeco-hub --lib definitions
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: edgeclusters.codeco.he-codeco.eu
spec:
  group: codeco.he-codeco.eu
  names:
    kind: EdgeCluster
    listKind: EdgeClusterList
    plural: edgeclusters
    shortNames:
    - ec
    singular: edgecluster
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - description: True if all nodes are ready
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: Authority over foreign pods
      jsonPath: .status.authority
      name: Authority
      type: string
    - description: Node whose agent decides
      jsonPath: .status.lead
      name: Lead
      type: string
    - description: Nodes ready, of those with an agent
      jsonPath: .status.nodes
      name: Nodes
      type: string
    - description: Free processor
      jsonPath: .status.cpu
      name: CPU
      type: string
    - description: Free memory
      jsonPath: .status.memory
      name: Memory
      type: string
    - description: Since when it is known
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'This cluster as a part of the fleet: what the fleet may do here, and how the cluster stands.'
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: Settings made by the cluster's operators.
            properties:
              authority:
                default: observe
                description: 'Authority of the fleet over pods that it does not manage: `observe` (none; `status.shadow` reports the placements it would have made), `place` (schedule pods that name it in their schedulerName), or `move` (also preempt pods for more important ones).'
                enum:
                - observe
                - place
                - move
                - ''
                type: string
            type: object
          status:
            description: Cluster status, as reported by its lead.
            properties:
              authority:
                description: Authority currently in effect.
                enum:
                - observe
                - place
                - move
                - ''
                type: string
              conditions:
                description: Standard Kubernetes conditions.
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
              cpu:
                description: Free CPU out of the total that the agents offer.
                type: string
              lead:
                description: Node whose agent is the lead.
                type: string
              memory:
                description: Free memory out of the total that the agents offer.
                type: string
              nodes:
                description: Ready nodes out of all nodes with an agent, such as `3/4`.
                type: string
              observedGeneration:
                description: Most recent generation of the object that the lead has read.
                type: integer
              replicas:
                description: Number of the fleet's replicas in this cluster.
                minimum: 0
                type: integer
              shadow:
                description: Expected outcome if the fleet had placed the pods that it does not manage.
                properties:
                  dissents:
                    description: The most recent disagreements about feasibility, with reasons.
                    items:
                      description: A pod about which two schedulers disagree.
                      properties:
                        ours:
                          description: CODECO's node, or its reason for choosing none.
                          type: string
                        pod:
                          description: Namespace and name.
                          type: string
                        theirs:
                          description: The other scheduler's node, or its reason for choosing none.
                          type: string
                      required:
                      - ours
                      - pod
                      - theirs
                      type: object
                    type: array
                  nodes:
                    description: Nodes of the cluster.
                    minimum: 0
                    type: integer
                  nodesInUse:
                    description: Nodes that run pods which could run elsewhere.
                    minimum: 0
                    type: integer
                  nodesInUseByOurs:
                    description: Nodes that would be in use with CODECO's tightly packed placement. All others could be switched off.
                    minimum: 0
                    type: integer
                  otherNode:
                    description: Pods on a node that CODECO considers feasible, although it chose another.
                    minimum: 0
                    type: integer
                  otherReasons:
                    description: Pods in `refusedByBoth` for which the schedulers give different reasons.
                    minimum: 0
                    type: integer
                  refusedByBoth:
                    description: Pods for which neither scheduler found a node.
                    minimum: 0
                    type: integer
                  refusedByThem:
                    description: Unscheduled pods for which CODECO found a node.
                    minimum: 0
                    type: integer
                  refusedByUs:
                    description: Pods on a node that CODECO rejected.
                    minimum: 0
                    type: integer
                  sameNode:
                    description: Pods for which CODECO chose the same node.
                    minimum: 0
                    type: integer
                required:
                - dissents
                - nodes
                - nodesInUse
                - nodesInUseByOurs
                - otherNode
                - otherReasons
                - refusedByBoth
                - refusedByThem
                - refusedByUs
                - sameNode
                type: object
            required:
            - authority
            - conditions
            - cpu
            - lead
            - memory
            - nodes
            - observedGeneration
            - replicas
            - shadow
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
