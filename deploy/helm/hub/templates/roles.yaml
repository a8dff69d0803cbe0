{{- /* The values of an earlier release lack this section. */}}
{{- $roles := .Values.aggregatedRoles | default dict }}
{{- if and .Values.applications.serve (dig "viewer" true $roles) }}
# For people. Kubernetes adds these rules to its roles view, edit and admin.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "codeco.name" . }}-viewer
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [codeco.he-codeco.eu]
    resources: [codecoapps]
    verbs: [get, list, watch]
  - apiGroups: [codeco.he-codeco.eu]
    resources: [codecoapps/status]
    verbs: [get]
{{- end }}
{{- if and .Values.applications.serve $roles.editor }}
---
# For people. Kubernetes adds these rules to its roles edit and admin.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "codeco.name" . }}-editor
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
  - apiGroups: [codeco.he-codeco.eu]
    resources: [codecoapps]
    verbs: [get, list, watch, create, update, patch, delete, deletecollection]
{{- end }}
