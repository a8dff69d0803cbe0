apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Chart.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
# Exactly what an agent asks for: tests/stories/kubernetes_install compares this with what it does. Applications may be of
# any namespace, so their pods may.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Chart.Name }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
  {{- if .Values.pods.exec }}
  # `codeco exec`, and `codeco port-forward` to a pod's loopback.
  # A WebSocket begins with a GET, and newer API servers also ask for `create`.
  - apiGroups: [""]
    resources: [pods/exec, pods/portforward]
    verbs: [get, create]
  {{- end }}
  # The use of pods, which a kubelet tells, and the requests of those that are admitted by it.
  - apiGroups: [""]
    resources: [nodes/metrics]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods/resize]
    verbs: [patch]
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [list, watch, create]
  - apiGroups: [""]
    resources: [services]
    verbs: [list, create, patch, delete]
  # The way from a pod to its agent, for channels to other clusters.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [list, watch, create, patch, delete]
  {{- with include "codeco.objectKinds" . | fromJsonArray }}
  # Objects that travel with applications. Their owners are revisions, and the garbage collector deletes them.
  {{- range . }}
  - apiGroups: [{{ .group | quote }}]
    resources: [{{ join ", " .resources }}]
    verbs: [create, patch]
  {{- end }}
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [list, watch, create, delete]
  {{- end }}
  # Why a pod does not start.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  # Where a pod's volumes are, or can be made.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, create, patch]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get, list, patch]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses, csidrivers]
    verbs: [get]
  - apiGroups: [storage.k8s.io]
    resources: [csistoragecapacities]
    verbs: [list]
  # What it would do with pods of others, and how this cluster stands.
  - apiGroups: [codeco.he-codeco.eu]
    resources: [edgeclusters]
    verbs: [list, watch, create]
  - apiGroups: [codeco.he-codeco.eu]
    resources: [edgeclusters/status]
    verbs: [patch]
  {{- if .Values.pods.place }}
  - apiGroups: [""]
    resources: [pods/binding]
    verbs: [create]
  - apiGroups: [""]
    resources: [pods/status]
    verbs: [patch]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Chart.Name }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ .Chart.Name }}
subjects:
  - kind: ServiceAccount
    name: {{ .Chart.Name }}
    namespace: {{ .Release.Namespace }}
---
# The Lease says which agent leads, and in which term.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ .Chart.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update]
  # The measured network, for qos-scheduler.
  - apiGroups: [qos-scheduler.siemens.com]
    resources: [networktopologies]
    verbs: [create, patch]
  {{- if include "codeco.renewsToken" . }}
  # The join token for nodes that come later.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "codeco.standingSecret" . }}]
    verbs: [get, patch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .Chart.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ .Chart.Name }}
subjects:
  - kind: ServiceAccount
    name: {{ .Chart.Name }}
    namespace: {{ .Release.Namespace }}
{{- if eq (.Values.preset | default "") "openshift" }}
---
# Of OpenShift's default constraints, only this one allows a folder of the node together with CHOWN and the type spc_t.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .Chart.Name }}-scc
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:openshift:scc:privileged
subjects:
  - kind: ServiceAccount
    name: {{ .Chart.Name }}
    namespace: {{ .Release.Namespace }}
{{- end }}
