{{- define "codeco.name" -}}
{{ .Values.nameOverride | default .Chart.Name }}
{{- end -}}

{{- define "codeco.selector" -}}
app.kubernetes.io/name: {{ include "codeco.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "codeco.labels" -}}
{{ include "codeco.selector" . }}
app.kubernetes.io/part-of: codeco
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
{{- end -}}

{{- define "codeco.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}

{{- /* Of every container: nothing that Kubernetes' profile «restricted» refuses. */ -}}
{{- define "codeco.confined" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
{{- end -}}

{{- /* Not empty if objects travel. A release that is upgraded with --reuse-values has no such value, and must not get
the right to read Secrets unasked. */ -}}
{{- define "codeco.readsObjects" -}}
{{- if dig "objects" "travel" false .Values.applications }}true{{ end }}
{{- end -}}

{{- /* Network plugins see the port behind the Service `kubernetes`. `helm template` looks nothing up. */ -}}
{{- define "codeco.apiServerPorts" -}}
{{- $ports := .Values.networkPolicy.apiServerPorts | toJson | fromJsonArray }}
{{- range (lookup "discovery.k8s.io/v1" "EndpointSlice" "default" "kubernetes").ports }}
{{- $ports = append $ports (float64 .port) }}
{{- end }}
{{- $ports | uniq | toJson }}
{{- end -}}

{{- /* Not empty where a load balancer may refuse TCP beside UDP (aws/containers-roadmap#841, kubernetes/kubernetes#115966). */ -}}
{{- define "codeco.splitsService" -}}
{{- if and (eq .Values.service.type "LoadBalancer") (has .Values.preset (list "eks" "gke")) }}true{{ end }}
{{- end -}}

{{- /* The TCP ports of the servers that the settings name. */ -}}
{{- define "codeco.monitoringPorts" -}}
{{- $ports := list }}
{{- range $name, $url := pick (.Values.settings | default dict) "CODECO_PROMETHEUS" "CODECO_REMOTE_WRITE" "CODECO_OTLP_ENDPOINT" }}
{{- $parts := urlParse $url }}
{{- $ports = append $ports (regexFind ":[0-9]+$" $parts.host | trimPrefix ":" | default (ternary "443" "80" (eq $parts.scheme "https"))) }}
{{- end }}
{{- $ports | uniq | toJson }}
{{- end -}}

{{- /* The volume with `files`. */ -}}
{{- define "codeco.files" -}}
- name: files
  projected:
    sources:
      {{- with .configMap }}
      - configMap:
          name: {{ . }}
      {{- end }}
      {{- with .secret }}
      - secret:
          name: {{ . }}
      {{- end }}
{{- end -}}

{{- define "codeco.objectRules" -}}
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
{{- end -}}
