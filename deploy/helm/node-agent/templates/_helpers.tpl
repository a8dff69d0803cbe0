{{- define "codeco.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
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

{{- /* Of the pods of agents and guards. */ -}}
{{- define "codeco.podSecurity" -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
seccompProfile:
  type: RuntimeDefault
{{- if eq (.Values.preset | default "") "openshift" }}
# SELinux keeps a confined container from the node's folders.
seLinuxOptions:
  type: spc_t
{{- end }}
{{- end -}}

{{- /* The init container of agents and guards, either of which may come first. */ -}}
{{- define "codeco.giveFolder" -}}
# Kubelet makes the folder for root. This gives it to the agent, and may do nothing else.
- name: folder
  image: {{ include "codeco.image" . | quote }}
  imagePullPolicy: {{ .Values.image.pullPolicy }}
  args: [give, /var/lib/codeco/agent, "65532"]
  resources:
    {{- toYaml .resources | nindent 4 }}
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
{{- end -}}

{{- /* Not empty if the lead keeps a join token. A release that is upgraded with --reuse-values has no such value. */ -}}
{{- define "codeco.renewsToken" -}}
{{- if ne (toString .Values.join.renew) "false" }}true{{ end }}
{{- end -}}

{{- define "codeco.standingSecret" -}}
codeco-standing-token
{{- end -}}

{{- /* Network plugins see the port behind the Service `kubernetes`. `helm template` looks nothing up. */ -}}
{{- define "codeco.apiServerPorts" -}}
{{- $ports := .Values.networkPolicy.apiServerPorts | toJson | fromJsonArray }}
{{- range (lookup "discovery.k8s.io/v1" "EndpointSlice" "default" "kubernetes").ports }}
{{- $ports = append $ports (float64 .port) }}
{{- end }}
{{- $ports | uniq | toJson }}
{{- end -}}

{{- /* The socket of the preset, unless another than the default is given. */ -}}
{{- define "codeco.criSocket" -}}
{{- $sockets := dict "k3s" "/run/k3s/containerd/containerd.sock" "microk8s" "/var/snap/microk8s/common/run/containerd.sock" "openshift" "/run/crio/crio.sock" }}
{{- if eq .Values.guard.criSocket "/run/containerd/containerd.sock" }}
{{- get $sockets (.Values.preset | default "") | default .Values.guard.criSocket }}
{{- else }}
{{- .Values.guard.criSocket }}
{{- end }}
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

{{- /* The kinds of objects that travel, as rules. A release that is upgraded with --reuse-values has no such value. */ -}}
{{- define "codeco.objectKinds" -}}
{{- $objects := .Values.objects | default dict }}
{{- $kinds := list }}
{{- if ne (toString $objects.travel) "false" }}
{{- $kinds = list (dict "group" "" "resources" (list "configmaps" "secrets" "serviceaccounts" "services")) }}
{{- $kinds = append $kinds (dict "group" "networking.k8s.io" "resources" (list "ingresses" "networkpolicies")) }}
{{- $kinds = append $kinds (dict "group" "gateway.networking.k8s.io" "resources" (list "httproutes" "grpcroutes")) }}
{{- $kinds = append $kinds (dict "group" "monitoring.coreos.com" "resources" (list "servicemonitors" "podmonitors")) }}
{{- range $objects.furtherKinds }}
{{- /* Agents bind the claims of others too, so no policy may limit them to labelled ones. */}}
{{- if ne .resource "persistentvolumeclaims" }}
{{- $kinds = append $kinds (dict "group" .apiGroup "resources" (list .resource)) }}
{{- end }}
{{- end }}
{{- end }}
{{- $kinds | toJson }}
{{- end -}}

{{- /* What agents may do in the namespaces of applications. */ -}}
{{- define "codeco.applicationRules" -}}
- apiGroups: [""]
  resources: [pods, services]
  verbs: [create, patch, delete]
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
{{- with include "codeco.objectKinds" . | fromJsonArray }}
# Propagated objects. Their owners are revisions, and the garbage collector deletes them. Listing them finds drift, but
# Secrets stay unreadable.
{{- range . }}
- apiGroups: [{{ .group | quote }}]
  resources: [{{ join ", " .resources }}]
  verbs: [create, patch]
{{- if without .resources "secrets" }}
- apiGroups: [{{ .group | quote }}]
  resources: [{{ without .resources "secrets" | join ", " }}]
  verbs: [list]
{{- end }}
{{- end }}
- apiGroups: [apps]
  resources: [controllerrevisions]
  verbs: [create, delete]
{{- end }}
# Why a pod does not start.
- apiGroups: [""]
  resources: [events]
  verbs: [list]
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [create, patch]
{{- end -}}
