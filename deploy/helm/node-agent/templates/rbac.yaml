{{- $namespaces := .Values.namespaces | default list }}
{{- if and $namespaces .Values.pods.place }}
{{- fail "namespaces: pods.place needs permissions in all namespaces, so choose one of the two" }}
{{- end }}
{{- if has .Release.Namespace $namespaces }}
{{- fail "namespaces: applications must not share the agents' namespace, which allows privileged pods" }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Chart.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
# Exactly what an agent asks for: tests/stories/kubernetes_install compares this with what it does. To know a node's free
# capacity it must read the pods of all namespaces, and the other kinds that it lists here tell no more than those.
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
    resources: [pods, namespaces]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [services]
    verbs: [list]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [list, watch]
  {{- if include "codeco.objectKinds" . | fromJsonArray }}
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [list, watch]
  {{- end }}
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
  {{- if not $namespaces }}
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [create]
  {{- include "codeco.applicationRules" . | nindent 2 }}
  {{- end }}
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
  - apiGroups: [""]
    resources: [serviceaccounts/token]
    resourceNames: [{{ .Chart.Name }}-metrics]
    verbs: [create]
  {{- if and $namespaces (ne (toString .Values.placeholders) "false") }}
  # Placeholders. The admission policy allows no other pod here.
  - apiGroups: [""]
    resources: [pods]
    verbs: [create, delete]
  {{- end }}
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
{{- range $namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $.Chart.Name }}
  namespace: {{ . | quote }}
  labels:
    {{- include "codeco.labels" $ | nindent 4 }}
rules:
  {{- include "codeco.applicationRules" $ | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $.Chart.Name }}
  namespace: {{ . | quote }}
  labels:
    {{- include "codeco.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $.Chart.Name }}
subjects:
  - kind: ServiceAccount
    name: {{ $.Chart.Name }}
    namespace: {{ $.Release.Namespace }}
{{- end }}
---
# A kubelet that cannot be verified sees only a token of this account.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Chart.Name }}-metrics
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Chart.Name }}-metrics
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes/metrics]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Chart.Name }}-metrics
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ .Chart.Name }}-metrics
subjects:
  - kind: ServiceAccount
    name: {{ .Chart.Name }}-metrics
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
