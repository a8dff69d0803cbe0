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
  # The Pod Security level of an application's namespace.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
  {{- if and (include "codeco.readsObjects" .) (not .Values.applications.namespaces) }}
  {{- include "codeco.objectRules" . | nindent 2 }}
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
{{- if include "codeco.readsObjects" . }}
{{- range .Values.applications.namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "codeco.name" $ }}-objects
  namespace: {{ . | quote }}
  labels:
    {{- include "codeco.labels" $ | nindent 4 }}
rules:
  {{- include "codeco.objectRules" $ | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "codeco.name" $ }}-objects
  namespace: {{ . | quote }}
  labels:
    {{- include "codeco.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "codeco.name" $ }}-objects
subjects:
  - kind: ServiceAccount
    name: {{ include "codeco.name" $ }}
    namespace: {{ $.Release.Namespace }}
{{- end }}
{{- end }}
{{- end }}
