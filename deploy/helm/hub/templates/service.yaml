{{- $splits := include "codeco.splitsService" . }}
{{- $service := .Values.service }}
{{- if and (eq $service.type "ClusterIP") (or $service.nodePort $service.apiNodePort) }}
{{- fail "service.nodePort and service.apiNodePort need service.type NodePort or LoadBalancer" }}
{{- end }}
{{- if and $service.loadBalancerIP (ne $service.type "LoadBalancer") }}
{{- fail "service.loadBalancerIP needs service.type LoadBalancer" }}
{{- end }}
{{- if and $splits $service.apiNodePort }}
{{- fail "service.apiNodePort: with this preset a LoadBalancer leaves the API inside the cluster" }}
{{- end }}
# For agents and people.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "codeco.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
  {{- with and (not $splits) .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ if $splits }}ClusterIP{{ else }}{{ .Values.service.type }}{{ end }}
  {{- with $service.clusterIP }}
  clusterIP: {{ . | quote }}
  {{- end }}
  {{- with and (not $splits) $service.loadBalancerIP }}
  loadBalancerIP: {{ . | quote }}
  {{- end }}
  selector:
    {{- include "codeco.selector" . | nindent 4 }}
  ports:
    - name: quic
      port: 7300
      protocol: UDP
      targetPort: quic
      {{- with and (not $splits) $service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
    - name: api
      port: 7443
      protocol: TCP
      targetPort: api
      {{- with $service.apiNodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- if $splits }}
{{- $annotations := deepCopy .Values.service.annotations }}
{{- if eq .Values.preset "eks" }}
{{- /* A classic load balancer carries no UDP. */}}
{{- $annotations = merge $annotations (dict "service.beta.kubernetes.io/aws-load-balancer-type" "nlb") }}
{{- end }}
---
# For agents of other clusters. The API stays inside.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "codeco.name" . }}-quic
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
  {{- with $annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: LoadBalancer
  {{- with $service.loadBalancerIP }}
  loadBalancerIP: {{ . | quote }}
  {{- end }}
  # This gives the load balancer a TCP port for its health checks, which cannot use UDP.
  externalTrafficPolicy: Local
  selector:
    {{- include "codeco.selector" . | nindent 4 }}
  ports:
    - name: quic
      port: 7300
      protocol: UDP
      targetPort: quic
      {{- with $service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- end }}
---
# For Prometheus, never outside of the cluster.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "codeco.name" . }}-metrics
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
spec:
  clusterIP: None
  selector:
    {{- include "codeco.selector" . | nindent 4 }}
  ports:
    - name: http
      port: 7301
      protocol: TCP
      targetPort: http
