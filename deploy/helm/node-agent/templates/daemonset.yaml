{{- if not .Values.hubs }}
{{- fail "hubs: no hub is named, so no agent could join: --set 'hubs={203.0.113.7:7300}' names one by its address or name and its UDP port" }}
{{- end }}
{{- range .Values.hubs }}
{{- if not (regexMatch "^([0-9]{1,3}([.][0-9]{1,3}){3}|\\[[0-9a-fA-F:.]+\\]|[0-9.-]*[a-zA-Z][a-zA-Z0-9.-]*):[0-9]{1,5}$" .) }}
{{- fail (printf "hubs: found %q, expected a host and a UDP port, such as 203.0.113.7:7300 or hub.example:7300" .) }}
{{- end }}
{{- end }}
{{- $hasFiles := or (.Values.files).configMap (.Values.files).secret }}
{{- $sources := .Values.sources | default dict }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ .Chart.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "codeco.selector" . | nindent 6 }}
  # One at a time, each ready before the next: the voters of a cluster are among them.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 1
  template:
    metadata:
      labels:
        {{- include "codeco.labels" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: agent
    spec:
      serviceAccountName: {{ .Chart.Name }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext:
        {{- include "codeco.podSecurity" . | nindent 8 }}
      initContainers:
        {{- include "codeco.giveFolder" (dict "Values" .Values "Chart" .Chart "resources" .Values.resources) | nindent 8 }}
      containers:
        - name: agent
          image: {{ include "codeco.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: CODECO_NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: CODECO_POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            # Where the other agents of this cluster dial it.
            - name: CODECO_LISTEN
              value: $(CODECO_POD_IP):7400
            - name: CODECO_HTTP
              value: 0.0.0.0:7401
            - name: CODECO_STATE
              value: /var/lib/codeco/agent
            - name: CODECO_RUNTIME
              value: kubernetes
            - name: CODECO_HUBS
              value: {{ join "," .Values.hubs | quote }}
            - name: CODECO_DIAL_OUT_ONLY
              value: {{ .Values.dialOutOnly | quote }}
            # Read until the agent has a certificate.
            - name: CODECO_JOIN
              valueFrom:
                secretKeyRef:
                  name: {{ .Values.join.secret }}
                  key: token
                  optional: true
            {{- if include "codeco.renewsToken" . }}
            - name: CODECO_STANDING_TOKEN_SECRET
              value: {{ include "codeco.standingSecret" . }}
            {{- end }}
            {{- if .Values.guard.enabled }}
            - name: CODECO_EXTERNAL_GUARD
              value: "true"
            {{- end }}
            {{- with .Values.privacy }}
            - name: CODECO_PRIVACY
              value: {{ . | quote }}
            {{- end }}
            {{- if ne (toString .Values.placeholders) "false" }}
            - name: CODECO_PLACEHOLDER_CLASS
              value: codeco-placeholder
            {{- with .Values.nodeSelector }}
            {{- $labels := list }}
            {{- range $key, $value := . }}
            {{- $labels = append $labels (printf "%s=%s" $key $value) }}
            {{- end }}
            - name: CODECO_PLACEHOLDER_NODES
              value: {{ join "," $labels | quote }}
            {{- end }}
            {{- end }}
            {{- if or .Values.kepler.enabled .Values.exposeApi .Values.hostPort }}
            - name: CODECO_HOST_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.hostIP
            {{- end }}
            {{- if .Values.exposeApi }}
            - name: CODECO_API
              value: 0.0.0.0:7402
            - name: CODECO_API_ADVERTISE
              value: $(CODECO_HOST_IP):7402
            {{- with .Values.apiNames }}
            - name: CODECO_API_NAMES
              value: {{ join "," . | quote }}
            {{- end }}
            {{- else if .Values.apiNames }}
            {{- fail "apiNames needs exposeApi" }}
            {{- end }}
            {{- if .Values.kepler.enabled }}
            - name: CODECO_KEPLER_PORT
              value: {{ .Values.kepler.port | quote }}
            {{- end }}
            {{- /* A `fence` pod stops with its lease, so with a guard that must outlast an update of the agent. */}}
            {{- $defaults := dict "CODECO_LEASE_MS" (ternary "30000" "5000" .Values.guard.enabled) "CODECO_RESTART_GRACE_MS" "30000" }}
            {{- /* Other work need not wait for so long a lease. A shorter lease overrides this. */}}
            {{- if .Values.guard.enabled }}
            {{- $_ := set $defaults "CODECO_FAILOVER_MS" "5000" }}
            {{- end }}
            {{- with .Values.hostPort }}
            {{- $_ := set $defaults "CODECO_ADVERTISE" (printf "$(CODECO_HOST_IP):%d" (int .)) }}
            {{- end }}
            {{- if $sources.featuresFolder }}
            {{- $_ := set $defaults "CODECO_FEATURES_DIR" "/run/codeco/features.d" }}
            {{- end }}
            {{- if $sources.credentials }}
            {{- $_ := set $defaults "CODECO_SOURCE_CREDENTIALS" "/run/codeco/source-credentials" }}
            {{- end }}
            {{- if (.Values.federation).enabled }}
            {{- $_ := set $defaults "CODECO_FEDERATE" "true" }}
            {{- $_ := set $defaults "CODECO_FEDERATION_GROUP" (.Values.federation.group | default "fleet") }}
            {{- end }}
            {{- range $key, $value := .Values.carbon }}
            {{- if $value }}
            {{- $_ := set $defaults (printf "CODECO_CARBON_%s" (snakecase $key | upper)) $value }}
            {{- end }}
            {{- end }}
            {{- range $name, $value := mergeOverwrite $defaults (.Values.settings | default dict) }}
            {{- if has $name (list "CODECO_DIAL_OUT_ONLY" "CODECO_HTTP" "CODECO_HUBS" "CODECO_JOIN" "CODECO_LISTEN" "CODECO_NODE_NAME" "CODECO_POD_IP" "CODECO_RUNTIME" "CODECO_STATE") }}
            {{- fail (printf "settings.%s: the chart sets this itself" $name) }}
            {{- end }}
            - name: {{ $name }}
              value: {{ $value | quote }}
            {{- end }}
          ports:
            - name: quic
              containerPort: 7400
              {{- with .Values.hostPort }}
              hostPort: {{ . }}
              {{- end }}
              protocol: UDP
            - name: http
              containerPort: 7401
              protocol: TCP
            {{- if .Values.exposeApi }}
            - name: api
              containerPort: 7402
              hostPort: 7402
              protocol: TCP
            {{- end }}
          # It answers once it has joined, for which it takes half a minute at most before it begins anew.
          startupProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- include "codeco.confined" . | nindent 12 }}
          volumeMounts:
            - name: state
              mountPath: /var/lib/codeco/agent
            {{- if $hasFiles }}
            - name: files
              mountPath: /etc/codeco
              readOnly: true
            {{- end }}
            {{- /* Devices need no mount: every container has the node's sysfs, and the agent opens no device file. */}}
            {{- if $sources.featuresFolder }}
            - name: features
              mountPath: /run/codeco/features.d
              readOnly: true
            {{- end }}
            {{- range $index, $name := $sources.credentials }}
            - name: source-credentials-{{ $index }}
              mountPath: /run/codeco/source-credentials/{{ $name }}
              readOnly: true
            {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      volumes:
        # An emptyDir would go with each pod, and with it who the node is and what it has promised.
        - name: state
          hostPath:
            path: {{ .Values.stateFolder }}
            type: DirectoryOrCreate
        {{- if $hasFiles }}
        {{- include "codeco.files" .Values.files | nindent 8 }}
        {{- end }}
        {{- with $sources.featuresFolder }}
        - name: features
          hostPath:
            path: {{ . | quote }}
            type: DirectoryOrCreate
        {{- end }}
        {{- range $index, $name := $sources.credentials }}
        # A missing Secret blinds its classes, and must not keep the agent from starting.
        - name: source-credentials-{{ $index }}
          secret:
            secretName: {{ $name | quote }}
            optional: true
        {{- end }}
