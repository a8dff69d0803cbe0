{{- if (.Values.console).enabled }}
{{- $console := .Values.console }}
{{- $name := printf "%s-console" (include "codeco.name" .) }}
{{- $url := urlParse (required "console.publicUrl: name the address that people open, such as https://console.example.org" $console.publicUrl) }}
{{- $ca := required "console.ca: give the certificate of the fleet's authority with --set-file; docs/install/kubernetes.md says how" $console.ca }}
{{- if contains "PRIVATE KEY" $ca }}
{{- fail "console.ca: this holds a key; give only the field `certificates` of `codeco ca status -o json`" }}
{{- end }}
{{- $hasProxy := or $console.ingress.enabled $console.behindProxy }}
{{- if not (or $console.tlsSecret $hasProxy) }}
{{- fail "console: tokens would cross the network in plain HTTP; set tlsSecret, ingress.enabled or behindProxy" }}
{{- end }}
{{- if and (not $console.tlsSecret) (ne $console.service.type "ClusterIP") }}
{{- fail "console.service.type: only ClusterIP may serve plain HTTP; set console.tlsSecret" }}
{{- end }}
{{- /* The console's pods must not match the hub's selector. */}}
{{- $selector := dict "app.kubernetes.io/name" $name "app.kubernetes.io/instance" .Release.Name }}
{{- $labels := merge (deepCopy $selector) (include "codeco.labels" . | fromYaml) }}
{{- $scheme := ternary "HTTPS" "HTTP" (not (empty $console.tlsSecret)) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- toYaml $labels | nindent 4 }}
data:
  fleet.pem: {{ $ca | quote }}
---
# A pod of its own: it must outlast the hub's, and must not see the volume with the authority's key.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  # Sessions are in its memory, so a second replica would not know them.
  replicas: 1
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- toYaml $labels | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        {{- if ne (.Values.preset | default "") "openshift" }}
        runAsUser: 65532
        runAsGroup: 65532
        {{- end }}
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: console
          image: {{ printf "%s:%s" $console.image.repository ($console.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [console, --team]
          env:
            {{- $own := dict "CODECO_CONSOLE_LISTEN" "0.0.0.0:7480" "CODECO_CONSOLE_PUBLIC_URL" $console.publicUrl "CODECO_CONSOLE_CA" "/etc/codeco/fleet.pem" "CODECO_CONSOLE_BEHIND_PROXY" $hasProxy }}
            {{- $_ := set $own "CODECO_CONSOLE_SERVER" ($console.server | default (printf "https://%s.%s.svc:7443" (include "codeco.name" .) .Release.Namespace)) }}
            {{- if $console.tlsSecret }}
            {{- $_ := set $own "CODECO_CONSOLE_TLS_CERT" "/run/codeco/tls/tls.crt" }}
            {{- $_ := set $own "CODECO_CONSOLE_TLS_KEY" "/run/codeco/tls/tls.key" }}
            {{- end }}
            {{- range $variable, $value := $console.settings }}
            {{- if hasKey $own $variable }}
            {{- fail (printf "console.settings.%s: the chart sets this itself" $variable) }}
            {{- end }}
            {{- $_ := set $own $variable $value }}
            {{- end }}
            {{- range $variable, $value := $own }}
            - name: {{ $variable }}
              value: {{ $value | quote }}
            {{- end }}
          ports:
            - name: web
              containerPort: 7480
              protocol: TCP
          livenessProbe:
            httpGet:
              path: /healthz
              port: web
              scheme: {{ $scheme }}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /healthz
              port: web
              scheme: {{ $scheme }}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            {{- toYaml $console.resources | nindent 12 }}
          securityContext:
            {{- include "codeco.confined" . | nindent 12 }}
          # Whole folders, because the kubelet does not update a `subPath`. The console reads changed files again.
          volumeMounts:
            - name: authority
              mountPath: /etc/codeco
              readOnly: true
            {{- if $console.tlsSecret }}
            - name: tls
              mountPath: /run/codeco/tls
              readOnly: true
            {{- end }}
      volumes:
        - name: authority
          configMap:
            name: {{ $name }}
        {{- with $console.tlsSecret }}
        - name: tls
          secret:
            secretName: {{ . }}
        {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- toYaml $labels | nindent 4 }}
  {{- with $console.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $console.service.type }}
  selector:
    {{- toYaml $selector | nindent 4 }}
  ports:
    - name: {{ lower $scheme }}
      port: {{ ternary 443 80 (eq $scheme "HTTPS") }}
      protocol: TCP
      targetPort: web
{{- if $console.ingress.enabled }}
{{- $host := regexReplaceAll ":[0-9]+$" $url.host "" | lower }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- toYaml $labels | nindent 4 }}
  {{- with $console.ingress.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $console.ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  tls:
    - hosts: [{{ $host | quote }}]
      {{- with $console.ingress.tlsSecret }}
      secretName: {{ . }}
      {{- end }}
  rules:
    - host: {{ $host | quote }}
      http:
        paths:
          - path: {{ $url.path | trimSuffix "/" | default "/" | quote }}
            pathType: Prefix
            backend:
              service:
                name: {{ $name }}
                port:
                  name: {{ lower $scheme }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports:
        - port: web
          protocol: TCP
  egress:
    # The hub, the identity provider, and agents at whatever port they advertise.
    - ports:
        - protocol: TCP
    # Names. OpenShift's resolver listens at 5353.
    - ports:
        - port: 53
          protocol: UDP
        - port: 5353
          protocol: UDP
{{- end }}
{{- end }}
