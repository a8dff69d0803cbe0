apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "codeco.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ .Values.podDisruptionBudget.maxUnavailable }}
  selector:
    matchLabels:
      {{- include "codeco.selector" . | nindent 6 }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "codeco.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "codeco.selector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    # Agents and people of anywhere: each proves who it is.
    - ports:
        - port: quic
          protocol: UDP
        - port: api
          protocol: TCP
    # Metrics are for this cluster.
    - from:
        - namespaceSelector: {}
      ports:
        - port: http
          protocol: TCP
  egress:
    # Members that can be dialled, at whatever port they are seen.
    - ports:
        - protocol: UDP
    {{- if .Values.applications.serve }}
    - ports:
        {{- range include "codeco.apiServerPorts" . | fromJsonArray }}
        - port: {{ . }}
          protocol: TCP
        {{- end }}
    {{- end }}
    {{- with dig "signInPorts" (list 443) .Values.networkPolicy }}
    # The identity provider.
    - ports:
        {{- range . }}
        - port: {{ . }}
          protocol: TCP
        {{- end }}
    {{- end }}
    {{- range include "codeco.monitoringPorts" . | fromJsonArray }}
    - ports:
        - port: {{ . }}
          protocol: TCP
    {{- end }}
{{- end }}
