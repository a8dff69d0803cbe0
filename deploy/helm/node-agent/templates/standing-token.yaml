{{- if include "codeco.renewsToken" . }}
# The lead keeps a fresh join token here, for nodes that come later. The chart names no data, so it never resets any.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "codeco.standingSecret" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
{{- end }}
