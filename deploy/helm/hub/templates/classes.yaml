{{- with .Values.sourceClasses }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "codeco.name" $ }}-classes
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "codeco.labels" $ | nindent 4 }}
data:
  classes.yaml: |
    {{- range $name, $spec := . }}
    ---
    {{- dict "apiVersion" "codeco.he-codeco.eu/v1alpha1" "kind" "SourceClass" "metadata" (dict "name" $name) "spec" $spec | toYaml | nindent 4 }}
    {{- end }}
{{- end }}
