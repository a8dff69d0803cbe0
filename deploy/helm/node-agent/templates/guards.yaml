apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Chart.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
spec:
  minAvailable: {{ .Values.podDisruptionBudget.minAvailable }}
  selector:
    matchLabels:
      {{- include "codeco.selector" . | nindent 6 }}
{{- if hasPrefix "system-" .Values.priorityClassName }}
---
# GKE admits pods of this class only to a namespace that has a quota for it.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: {{ .Chart.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
spec:
  hard:
    pods: 10k
  scopeSelector:
    matchExpressions:
      - scopeName: PriorityClass
        operator: In
        values: [{{ .Values.priorityClassName }}]
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Chart.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "codeco.selector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    # Members: each proves who it is.
    - ports:
        - port: quic
          protocol: UDP
        {{- if .Values.exposeApi }}
        - port: api
          protocol: TCP
        {{- end }}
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
        - port: {{ .Values.networkPolicy.kubeletPort | default 10250 }}
          protocol: TCP
    {{- with .Values.networkPolicy.sourcePorts }}
    # Brokers, and the servers that probes ask.
    - ports:
        {{- range . }}
        - port: {{ . }}
          protocol: TCP
        {{- end }}
    {{- end }}
    # Hubs and other members, at whatever port they are seen, and DNS. A range would need `endPort`, which some plugins ignore.
    - ports:
        - protocol: UDP
    - ports:
        # DNS, for answers too long for UDP.
        - port: 53
          protocol: TCP
        {{- range include "codeco.apiServerPorts" . | fromJsonArray }}
        - port: {{ . }}
          protocol: TCP
        {{- end }}
    {{- if .Values.kepler.enabled }}
    - ports:
        - port: {{ .Values.kepler.port }}
          protocol: TCP
    {{- end }}
    {{- range include "codeco.monitoringPorts" . | fromJsonArray }}
    - ports:
        - port: {{ . }}
          protocol: TCP
    {{- end }}
{{- end }}
