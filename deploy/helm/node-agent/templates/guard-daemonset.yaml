{{- if .Values.guard.enabled }}
{{- $labels := mergeOverwrite (include "codeco.labels" . | fromYaml) (dict "app.kubernetes.io/name" "codeco-guard") }}
{{- /* By the name of its volume, each socket that may be the runtime's. A socket that is named is the only one. */}}
{{- $sockets := dict "cri" (include "codeco.criSocket" .) }}
{{- if eq $sockets.cri "/run/containerd/containerd.sock" }}
{{- $sockets = merge $sockets (dict "cri-crio" "/run/crio/crio.sock" "cri-k0s" "/run/k0s/containerd.sock" "cri-k3s" "/run/k3s/containerd/containerd.sock") }}
{{- end }}
{{- /* No requests: during an update a node has two guards, and the second would push a pod out of a full node. */}}
{{- $resources := dict }}
{{- with (.Values.resources).limits }}
{{- $resources = dict "limits" . "requests" dict }}
{{- range $name, $_ := . }}
{{- $_ := set $resources.requests $name "0" }}
{{- end }}
{{- end }}
# The guard ends a node's `fence` pods with their lease. It has a pod of its own, so that it outlives the agent's.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: codeco-guard
  namespace: {{ .Release.Namespace }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- pick $labels "app.kubernetes.io/name" "app.kubernetes.io/instance" | toYaml | nindent 6 }}
  # A node's new guard starts first, and waits. The old one hands its pods over when it is told to stop. With a surge,
  # a deleted pod too is replaced before it has ended (`podsShouldBeOnNode` in pkg/controller/daemon).
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 25%
      maxUnavailable: 0
  # A guard that fails at its start replaces none.
  minReadySeconds: 3
  template:
    metadata:
      labels:
        {{- toYaml $labels | nindent 8 }}
    spec:
      # The account is for OpenShift's constraints. The guard gets no token.
      serviceAccountName: {{ .Chart.Name }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The guard kills a pod's processes itself when the container runtime hangs.
      hostPID: true
      # Longer than --leave-millis: without a successor, the guard ends its pods before the kubelet ends it.
      terminationGracePeriodSeconds: 40
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext:
        {{- include "codeco.podSecurity" . | nindent 8 }}
        supplementalGroups: [{{ .Values.guard.criGroup }}]
      initContainers:
        {{- include "codeco.giveFolder" (dict "Values" .Values "Chart" .Chart "resources" $resources) | nindent 8 }}
      containers:
        # It changes from root to the agent's user.
        - name: guard
          image: {{ include "codeco.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - guard
            - --standby
            - --user
            - "65532"
            - --state
            - /var/lib/codeco/agent/guard
            - --node
            - $(CODECO_NODE_NAME)
            - --leave-millis
            - "25000"
            - --pod-uid
            - $(CODECO_POD_UID)
            {{- range $name, $socket := $sockets }}
            - --cri
            - /run/{{ $name }}/{{ base $socket }}
            {{- end }}
          env:
            - name: CODECO_NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: CODECO_POD_UID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.uid
          resources:
            {{- toYaml $resources | nindent 12 }}
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              add: [SETUID, KILL, SYS_PTRACE, DAC_READ_SEARCH]
          volumeMounts:
            - name: state
              mountPath: /var/lib/codeco/agent
            {{- range $name, $_ := $sockets }}
            - name: {{ $name }}
              mountPath: /run/{{ $name }}
              readOnly: true
            {{- end }}
      {{- with merge (dict) (.Values.guard.nodeSelector | default dict) (.Values.nodeSelector | default dict) }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      volumes:
        - name: state
          hostPath:
            path: {{ .Values.stateFolder }}
            type: DirectoryOrCreate
        # Folders, because a runtime makes a new socket at each start, and a mounted file stays the old one. One that
        # is missing is made, so that the pod starts and can say what it lacks.
        {{- range $name, $socket := $sockets }}
        - name: {{ $name }}
          hostPath:
            path: {{ dir $socket }}
            type: DirectoryOrCreate
        {{- end }}
{{- end }}
