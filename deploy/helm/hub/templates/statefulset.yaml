{{- $hasFiles := or (.Values.files).configMap (.Values.files).secret -}}
# A StatefulSet, not a Deployment: a hub is who it is by what is on its disk. While its node is silent, a Deployment would
# start a second hub from the same disk; a StatefulSet starts none before the first is known to be gone. The volume stays
# when the chart goes.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "codeco.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
spec:
  replicas: 1
  serviceName: {{ include "codeco.name" . }}-metrics
  selector:
    matchLabels:
      {{- include "codeco.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "codeco.labels" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: hub
        {{- with .Values.sourceClasses }}
        checksum/source-classes: {{ toJson . | sha256sum | quote }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "codeco.name" . }}
      automountServiceAccountToken: {{ .Values.applications.serve }}
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        {{- /* OpenShift assigns these from the namespace's range, and refuses others. */}}
        {{- if ne (.Values.preset | default "") "openshift" }}
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        {{- end }}
        # Once: otherwise each start opens the hub's keys to the group, and it refuses keys that others may read.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: hub
          image: {{ include "codeco.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: CODECO_HUB_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: CODECO_POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: CODECO_STATE
              value: /var/lib/codeco/hub
            - name: CODECO_LISTEN
              value: 0.0.0.0:7300
            - name: CODECO_API
              value: 0.0.0.0:7443
            - name: CODECO_HTTP
              value: 0.0.0.0:7301
            {{- if .Values.applications.serve }}
            - name: CODECO_KUBECONFIG
              value: in-cluster
            {{- with .Values.applications.namespaces }}
            - name: CODECO_NAMESPACES
              value: {{ join "," . | quote }}
            {{- end }}
            {{- if not (include "codeco.readsObjects" .) }}
            - name: CODECO_SKIP_OBJECTS
              value: "true"
            {{- end }}
            {{- end }}
            {{- with .Values.apiNames }}
            - name: CODECO_API_NAMES
              value: {{ join "," . | quote }}
            {{- end }}
            {{- if ne ((.Values.images).pin | default "auto") "auto" }}
            - name: CODECO_PIN_IMAGES
              value: {{ .Values.images.pin | quote }}
            {{- end }}
            {{- with (.Values.images).registries }}
            - name: CODECO_REGISTRIES
              value: {{ join "," . | quote }}
            {{- end }}
            {{- if .Values.authoritySecret }}
            - name: CODECO_CA_FROM
              value: /run/codeco/authority
            {{- end }}
            {{- if .Values.sourceClasses }}
            - name: CODECO_SOURCE_CLASSES
              value: /etc/codeco-classes/classes.yaml
            {{- end }}
            {{- if (.Values.federation).enabled }}
            - name: CODECO_FEDERATE
              value: "true"
            {{- end }}
            {{- range $name, $value := .Values.settings }}
            {{- if has $name (list "CODECO_API" "CODECO_HTTP" "CODECO_HUB_NAME" "CODECO_LISTEN" "CODECO_STATE") }}
            {{- fail (printf "settings.%s: the chart sets this itself" $name) }}
            {{- end }}
            - name: {{ $name }}
              value: {{ $value | quote }}
            {{- end }}
          ports:
            - name: quic
              containerPort: 7300
              protocol: UDP
            - name: api
              containerPort: 7443
              protocol: TCP
            - name: http
              containerPort: 7301
              protocol: TCP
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
              mountPath: /var/lib/codeco
            {{- if $hasFiles }}
            - name: files
              mountPath: /etc/codeco
              readOnly: true
            {{- end }}
            {{- if .Values.authoritySecret }}
            - name: authority
              mountPath: /run/codeco
              readOnly: true
            {{- end }}
            {{- if .Values.sourceClasses }}
            - name: classes
              mountPath: /etc/codeco-classes
              readOnly: true
            {{- end }}
      {{- if or $hasFiles .Values.authoritySecret .Values.sourceClasses }}
      volumes:
      {{- end }}
      {{- if .Values.sourceClasses }}
        - name: classes
          configMap:
            name: {{ include "codeco.name" . }}-classes
      {{- end }}
      {{- if $hasFiles }}
        {{- include "codeco.files" .Values.files | nindent 8 }}
      {{- end }}
      {{- with .Values.authoritySecret }}
        - name: authority
          secret:
            secretName: {{ . }}
            # Read at the first start only, so that the Secret can be deleted then.
            optional: true
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
