# Made from the chart in deploy/helm: CODECO_RENEW_MANIFESTS=1 cargo test -p codeco-tests --test stories manifests -- --include-ignored
---
# Source: codeco-node-agent/templates/placeholders.yaml
# Any pod may take a placeholder's room. This is the lowest priority for which Cluster Autoscaler adds a node by default.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: codeco-placeholder
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
value: -10
preemptionPolicy: Never
description: Pods that stand for replicas which wait for room.
---
# Source: codeco-node-agent/templates/guards.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: codeco-node-agent
  namespace: codeco
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: codeco-node-agent
      app.kubernetes.io/instance: codeco-node-agent
  policyTypes: [Ingress, Egress]
  ingress:
    # Members: each proves who it is.
    - ports:
        - port: quic
          protocol: UDP
    # Metrics are for this cluster.
    - from:
        - namespaceSelector: {}
      ports:
        - port: http
          protocol: TCP
    # Channels: the agent checks each caller.
    - from:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/managed-by: codeco
  egress:
    - to:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/managed-by: codeco
    # The kubelet of its node, for the use of pods.
    - ports:
        - port: 10250
          protocol: TCP
    # Brokers, and the servers that probes ask.
    - ports:
        - port: 1883
          protocol: TCP
        - port: 8883
          protocol: TCP
    # Hubs and other members, at whatever port they are seen, and DNS. A range would need `endPort`, which some plugins ignore.
    - ports:
        - protocol: UDP
    - ports:
        # DNS, for answers too long for UDP.
        - port: 53
          protocol: TCP
        - port: 443
          protocol: TCP
        - port: 6443
          protocol: TCP
        - port: 8443
          protocol: TCP
        - port: 16443
          protocol: TCP
---
# Source: codeco-node-agent/templates/guards.yaml
# GKE admits pods of this class only to a namespace that has a quota for it.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: codeco-node-agent
  namespace: codeco
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
spec:
  hard:
    pods: 10k
  scopeSelector:
    matchExpressions:
      - scopeName: PriorityClass
        operator: In
        values: [system-node-critical]
---
# Source: codeco-node-agent/templates/guards.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: codeco-node-agent
  namespace: codeco
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
spec:
  minAvailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: codeco-node-agent
      app.kubernetes.io/instance: codeco-node-agent
---
# Source: codeco-node-agent/templates/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: codeco-node-agent
  namespace: codeco
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
automountServiceAccountToken: false
---
# Source: codeco-node-agent/templates/rbac.yaml
# A kubelet that cannot be verified sees only a token of this account.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: codeco-node-agent-metrics
  namespace: codeco
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
automountServiceAccountToken: false
---
# Source: codeco-node-agent/templates/standing-token.yaml
# The lead keeps a fresh join token here, for nodes that come later. The chart names no data, so it never resets any.
apiVersion: v1
kind: Secret
metadata:
  name: codeco-standing-token
  namespace: codeco
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
---
# Source: codeco-node-agent/templates/definition.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  labels:
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: 0.4.0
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
        description: 'This cluster as a part of the fleet: what the fleet may do here,
          and how the cluster stands.'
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
                description: 'Authority of the fleet over pods that it does not manage:
                  `observe` (none; `status.shadow` reports the placements it would
                  have made), `place` (schedule pods that name it in their schedulerName),
                  or `move` (also preempt pods for more important ones).'
                enum:
                - observe
                - place
                - move
                - ""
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
                - ""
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
                      description: Generation of the object that the condition refers
                        to.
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
                description: Most recent generation of the object that the lead has
                  read.
                type: integer
              replicas:
                description: Number of the fleet's replicas in this cluster.
                minimum: 0
                type: integer
              shadow:
                description: Expected outcome if the fleet had placed the pods that
                  it does not manage.
                properties:
                  dissents:
                    description: The most recent disagreements about feasibility,
                      with reasons.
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
                          description: The other scheduler's node, or its reason for
                            choosing none.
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
                    description: Nodes that would be in use with CODECO's tightly
                      packed placement. All others could be switched off.
                    minimum: 0
                    type: integer
                  otherNode:
                    description: Pods on a node that CODECO considers feasible, although
                      it chose another.
                    minimum: 0
                    type: integer
                  otherReasons:
                    description: Pods in `refusedByBoth` for which the schedulers
                      give different reasons.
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
---
# Source: codeco-node-agent/templates/rbac.yaml
# Exactly what an agent asks for: tests/stories/kubernetes_install compares this with what it does. To know a node's free
# capacity it must read the pods of all namespaces, and the other kinds that it lists here tell no more than those.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: codeco-node-agent
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [pods, namespaces]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [services]
    verbs: [list]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [list, watch]
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [list, watch]
  # The usage of pods, from a kubelet that --kubelet-ca verifies.
  - apiGroups: [""]
    resources: [nodes/metrics]
    verbs: [get]
  # Where a pod's volumes are, or can be made.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get, list, patch]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses, csidrivers]
    verbs: [get]
  - apiGroups: [storage.k8s.io]
    resources: [csistoragecapacities]
    verbs: [list]
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [create]
  - apiGroups: [""]
    resources: [pods, services]
    verbs: [create, patch, delete]
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
  # Requests that follow learned usage.
  - apiGroups: [""]
    resources: [pods/resize]
    verbs: [patch]
  # The way from a pod to its agent, for channels to other clusters.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [create, patch, delete]
  # Propagated objects. Their owners are revisions, and the garbage collector deletes them. Listing them finds drift, but
  # Secrets stay unreadable.
  - apiGroups: [""]
    resources: [configmaps, secrets, serviceaccounts, services]
    verbs: [create, patch]
  - apiGroups: [""]
    resources: [configmaps, serviceaccounts, services]
    verbs: [list]
  - apiGroups: ["networking.k8s.io"]
    resources: [ingresses, networkpolicies]
    verbs: [create, patch]
  - apiGroups: ["networking.k8s.io"]
    resources: [ingresses, networkpolicies]
    verbs: [list]
  - apiGroups: ["gateway.networking.k8s.io"]
    resources: [httproutes, grpcroutes]
    verbs: [create, patch]
  - apiGroups: ["gateway.networking.k8s.io"]
    resources: [httproutes, grpcroutes]
    verbs: [list]
  - apiGroups: ["monitoring.coreos.com"]
    resources: [servicemonitors, podmonitors]
    verbs: [create, patch]
  - apiGroups: ["monitoring.coreos.com"]
    resources: [servicemonitors, podmonitors]
    verbs: [list]
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [create, delete]
  # Why a pod does not start.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [create, patch]
  # What it would do with pods of others, and how this cluster stands.
  - apiGroups: [codeco.he-codeco.eu]
    resources: [edgeclusters]
    verbs: [list, watch, create]
  - apiGroups: [codeco.he-codeco.eu]
    resources: [edgeclusters/status]
    verbs: [patch]
---
# Source: codeco-node-agent/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: codeco-node-agent-metrics
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
rules:
  - apiGroups: [""]
    resources: [nodes/metrics]
    verbs: [get]
---
# Source: codeco-node-agent/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: codeco-node-agent
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: codeco-node-agent
subjects:
  - kind: ServiceAccount
    name: codeco-node-agent
    namespace: codeco
---
# Source: codeco-node-agent/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: codeco-node-agent-metrics
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: codeco-node-agent-metrics
subjects:
  - kind: ServiceAccount
    name: codeco-node-agent-metrics
    namespace: codeco
---
# Source: codeco-node-agent/templates/rbac.yaml
# The Lease says which agent leads, and in which term.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: codeco-node-agent
  namespace: codeco
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update]
  # The measured network, for qos-scheduler.
  - apiGroups: [qos-scheduler.siemens.com]
    resources: [networktopologies]
    verbs: [create, patch]
  - apiGroups: [""]
    resources: [serviceaccounts/token]
    resourceNames: [codeco-node-agent-metrics]
    verbs: [create]
  # The join token for nodes that come later.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [codeco-standing-token]
    verbs: [get, patch]
---
# Source: codeco-node-agent/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: codeco-node-agent
  namespace: codeco
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: codeco-node-agent
subjects:
  - kind: ServiceAccount
    name: codeco-node-agent
    namespace: codeco
---
# Source: codeco-node-agent/templates/daemonset.yaml
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: codeco-node-agent
  namespace: codeco
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: codeco-node-agent
      app.kubernetes.io/instance: codeco-node-agent
  # One at a time, each ready before the next: the voters of a cluster are among them.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 1
  template:
    metadata:
      labels:
        app.kubernetes.io/name: codeco-node-agent
        app.kubernetes.io/instance: codeco-node-agent
        app.kubernetes.io/part-of: codeco
        app.kubernetes.io/version: "0.4.0"
      annotations:
        kubectl.kubernetes.io/default-container: agent
    spec:
      serviceAccountName: codeco-node-agent
      automountServiceAccountToken: true
      enableServiceLinks: false
      priorityClassName: system-node-critical
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      initContainers:
        # Kubelet makes the folder for root. This gives it to the agent, and may do nothing else.
        - name: folder
          image: "codeco-agent:0.4.0"
          imagePullPolicy: IfNotPresent
          args: [give, /var/lib/codeco/agent, "65532"]
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 20m
              memory: 48Mi
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              add: [CHOWN]
          volumeMounts:
            - name: state
              mountPath: /var/lib/codeco/agent
      containers:
        - name: agent
          image: "codeco-agent:0.4.0"
          imagePullPolicy: IfNotPresent
          env:
            - name: CODECO_NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: CODECO_POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            # Where the other agents of this cluster dial it.
            - name: CODECO_LISTEN
              value: $(CODECO_POD_IP):7400
            - name: CODECO_HTTP
              value: 0.0.0.0:7401
            - name: CODECO_STATE
              value: /var/lib/codeco/agent
            - name: CODECO_RUNTIME
              value: kubernetes
            - name: CODECO_HUBS
              value: "192.0.2.1:7300"
            - name: CODECO_DIAL_OUT_ONLY
              value: "true"
            # Read until the agent has a certificate.
            - name: CODECO_JOIN
              valueFrom:
                secretKeyRef:
                  name: codeco-join
                  key: token
                  optional: true
            - name: CODECO_STANDING_TOKEN_SECRET
              value: codeco-standing-token
            - name: CODECO_EXTERNAL_GUARD
              value: "true"
            - name: CODECO_PLACEHOLDER_CLASS
              value: codeco-placeholder
            - name: CODECO_FAILOVER_MS
              value: "5000"
            - name: CODECO_LEASE_MS
              value: "30000"
            - name: CODECO_RESTART_GRACE_MS
              value: "30000"
          ports:
            - name: quic
              containerPort: 7400
              protocol: UDP
            - name: http
              containerPort: 7401
              protocol: TCP
          # It answers once it has joined, for which it takes half a minute at most before it begins anew.
          startupProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 20m
              memory: 48Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: state
              mountPath: /var/lib/codeco/agent
      volumes:
        # An emptyDir would go with each pod, and with it who the node is and what it has promised.
        - name: state
          hostPath:
            path: /var/lib/codeco/agent
            type: DirectoryOrCreate
---
# Source: codeco-node-agent/templates/guard-daemonset.yaml
# The guard ends a node's `fence` pods with their lease. It has a pod of its own, so that it outlives the agent's.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: codeco-guard
  namespace: codeco
  labels:
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/name: codeco-guard
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: 0.4.0
spec:
  selector:
    matchLabels:
      app.kubernetes.io/instance: codeco-node-agent
      app.kubernetes.io/name: codeco-guard
  # A node's new guard starts first, and waits. The old one hands its pods over when it is told to stop. With a surge,
  # a deleted pod too is replaced before it has ended (`podsShouldBeOnNode` in pkg/controller/daemon).
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 25%
      maxUnavailable: 0
  # A guard that fails at its start replaces none.
  minReadySeconds: 3
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: codeco-node-agent
        app.kubernetes.io/name: codeco-guard
        app.kubernetes.io/part-of: codeco
        app.kubernetes.io/version: 0.4.0
    spec:
      # The account is for OpenShift's constraints. The guard gets no token.
      serviceAccountName: codeco-node-agent
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The guard kills a pod's processes itself when the container runtime hangs.
      hostPID: true
      # Longer than --leave-millis: without a successor, the guard ends its pods before the kubelet ends it.
      terminationGracePeriodSeconds: 40
      priorityClassName: system-node-critical
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
        supplementalGroups: [0]
      initContainers:
        # Kubelet makes the folder for root. This gives it to the agent, and may do nothing else.
        - name: folder
          image: "codeco-agent:0.4.0"
          imagePullPolicy: IfNotPresent
          args: [give, /var/lib/codeco/agent, "65532"]
          resources:
            limits:
              memory: 256Mi
            requests:
              memory: "0"
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              add: [CHOWN]
          volumeMounts:
            - name: state
              mountPath: /var/lib/codeco/agent
      containers:
        # It changes from root to the agent's user.
        - name: guard
          image: "codeco-agent:0.4.0"
          imagePullPolicy: IfNotPresent
          args:
            - guard
            - --standby
            - --user
            - "65532"
            - --state
            - /var/lib/codeco/agent/guard
            - --node
            - $(CODECO_NODE_NAME)
            - --leave-millis
            - "25000"
            - --pod-uid
            - $(CODECO_POD_UID)
            - --cri
            - /run/cri/containerd.sock
            - --cri
            - /run/cri-crio/crio.sock
            - --cri
            - /run/cri-k0s/containerd.sock
            - --cri
            - /run/cri-k3s/containerd.sock
          env:
            - name: CODECO_NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: CODECO_POD_UID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.uid
          resources:
            limits:
              memory: 256Mi
            requests:
              memory: "0"
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              add: [SETUID, KILL, SYS_PTRACE, DAC_READ_SEARCH]
          volumeMounts:
            - name: state
              mountPath: /var/lib/codeco/agent
            - name: cri
              mountPath: /run/cri
              readOnly: true
            - name: cri-crio
              mountPath: /run/cri-crio
              readOnly: true
            - name: cri-k0s
              mountPath: /run/cri-k0s
              readOnly: true
            - name: cri-k3s
              mountPath: /run/cri-k3s
              readOnly: true
      volumes:
        - name: state
          hostPath:
            path: /var/lib/codeco/agent
            type: DirectoryOrCreate
        # Folders, because a runtime makes a new socket at each start, and a mounted file stays the old one. One that
        # is missing is made, so that the pod starts and can say what it lacks.
        - name: cri
          hostPath:
            path: /run/containerd
            type: DirectoryOrCreate
        - name: cri-crio
          hostPath:
            path: /run/crio
            type: DirectoryOrCreate
        - name: cri-k0s
          hostPath:
            path: /run/k0s
            type: DirectoryOrCreate
        - name: cri-k3s
          hostPath:
            path: /run/k3s/containerd
            type: DirectoryOrCreate
---
# Source: codeco-node-agent/templates/admission.yaml
# Roles cannot name a node. The token of a pod does, and so a stolen one reaches no other node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: codeco-node-agent
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
spec:
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods, pods/resize]
        scope: "*"
        operations: [CREATE, UPDATE, DELETE]
      - apiGroups: [discovery.k8s.io]
        apiVersions: [v1]
        resources: [endpointslices]
        scope: "*"
        operations: [CREATE, UPDATE, DELETE]
  matchConditions:
    - name: agent
      expression: request.userInfo.username == 'system:serviceaccount:codeco:codeco-node-agent'
    - name: token-of-a-pod
      expression: has(request.userInfo.extra) && 'authentication.kubernetes.io/node-name' in request.userInfo.extra
  variables:
    - name: pod
      expression: "request.operation == 'CREATE' ? dyn(object) : dyn(oldObject)"
    - name: isPlaceholder
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:' + request.namespace + ':') &&
        (request.operation != 'CREATE' || !has(variables.pod.spec.nodeName)) &&
        [dyn(object), dyn(oldObject)].all(pod, pod == null ||
        !has(pod.spec.initContainers) && !has(pod.spec.volumes) && has(pod.spec.priorityClassName) &&
        pod.spec.priorityClassName == 'codeco-placeholder' &&
        pod.spec.containers.all(it, it.image == 'codeco.invalid/placeholder' && it.imagePullPolicy == 'Never'))
  validations:
    - expression: >-
        request.resource.resource != 'pods' || variables.isPlaceholder || has(variables.pod.spec.nodeName) &&
        variables.pod.spec.nodeName in request.userInfo.extra['authentication.kubernetes.io/node-name']
      message: an agent may change pods on its own node only
      reason: Forbidden
    - expression: >-
        request.resource.resource != 'endpointslices' || [dyn(object), dyn(oldObject)].all(slice, slice == null ||
        slice.endpoints.size() == 1 && has(slice.endpoints[0].nodeName) &&
        slice.endpoints[0].nodeName in request.userInfo.extra['authentication.kubernetes.io/node-name'])
      message: an agent may change the endpoints of its own node only
      reason: Forbidden
---
# Source: codeco-node-agent/templates/admission.yaml
# Roles cannot name a label. A patch answers with its object, so this also keeps agents from reading others' Secrets.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: codeco-node-agent-objects
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
spec:
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      - apiGroups: [""]
        apiVersions: ["*"]
        resources: [configmaps, secrets, serviceaccounts, services]
        scope: "*"
        operations: [CREATE, UPDATE, DELETE]
      - apiGroups: ["networking.k8s.io"]
        apiVersions: ["*"]
        resources: [ingresses, networkpolicies]
        scope: "*"
        operations: [CREATE, UPDATE, DELETE]
      - apiGroups: ["gateway.networking.k8s.io"]
        apiVersions: ["*"]
        resources: [httproutes, grpcroutes]
        scope: "*"
        operations: [CREATE, UPDATE, DELETE]
      - apiGroups: ["monitoring.coreos.com"]
        apiVersions: ["*"]
        resources: [servicemonitors, podmonitors]
        scope: "*"
        operations: [CREATE, UPDATE, DELETE]
      - apiGroups: ["apps"]
        apiVersions: ["*"]
        resources: [controllerrevisions]
        scope: "*"
        operations: [CREATE, UPDATE, DELETE]
  matchConditions:
    - name: agent
      expression: request.userInfo.username == 'system:serviceaccount:codeco:codeco-node-agent'
  validations:
    - expression: >-
        request.resource.resource == 'secrets' && request.operation == 'UPDATE' &&
        request.name == 'codeco-standing-token' &&
        request.userInfo.username.startsWith('system:serviceaccount:' + request.namespace + ':') ||
        [dyn(object), dyn(oldObject)].all(it, it == null || has(it.metadata.labels) &&
        ('codeco.he-codeco.eu/carried' in it.metadata.labels || request.resource.resource == 'services' &&
        'app.kubernetes.io/managed-by' in it.metadata.labels && it.metadata.labels['app.kubernetes.io/managed-by'] == 'codeco'))
      message: an agent may change only objects with the label of CODECO
      reason: Forbidden
    - expression: >-
        request.resource.resource != 'secrets' || dyn(object) == null || !has(dyn(object).type) ||
        dyn(object).type != 'kubernetes.io/service-account-token'
      message: an agent may make no token of a service account
      reason: Forbidden
---
# Source: codeco-node-agent/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: codeco-node-agent
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
spec:
  policyName: codeco-node-agent
  validationActions: [Deny]
---
# Source: codeco-node-agent/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: codeco-node-agent-objects
  labels:
    app.kubernetes.io/name: codeco-node-agent
    app.kubernetes.io/instance: codeco-node-agent
    app.kubernetes.io/part-of: codeco
    app.kubernetes.io/version: "0.4.0"
spec:
  policyName: codeco-node-agent-objects
  validationActions: [Deny]
