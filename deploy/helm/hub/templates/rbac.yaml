apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "codeco.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
automountServiceAccountToken: false
{{- if .Values.applications.serve }}
---
# Exactly what a hub asks for: tests/stories/kubernetes_install compares this with what it does.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "codeco.name" . }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
rules:
  - apiGroups: [codeco.he-codeco.eu]
    resources: [codecoapps]
    verbs: [list, watch, patch]
  - apiGroups: [codeco.he-codeco.eu]
    resources: [codecoapps/status]
    verbs: [patch]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create]
  {{- if include "codeco.readsObjects" . }}
  # The objects that travel with applications. The hub gets them by name, and watches only their metadata.
  - apiGroups: [""]
    resources: [configmaps, secrets, serviceaccounts, services]
    verbs: [get, list, watch]
  - apiGroups: [networking.k8s.io]
    resources: [ingresses, networkpolicies]
    verbs: [get, list, watch]
  {{- range dig "objects" "furtherKinds" list .Values.applications }}
  - apiGroups: [{{ .apiGroup | quote }}]
    resources: [{{ .resource }}]
    verbs: [get, list, watch]
  {{- end }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "codeco.name" . }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "codeco.name" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "codeco.name" . }}
    namespace: {{ .Release.Namespace }}
---
# The Lease says which hub takes new applications where several serve one cluster.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "codeco.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "codeco.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "codeco.name" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "codeco.name" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
