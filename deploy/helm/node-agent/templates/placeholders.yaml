{{- /* A release that is upgraded with --reuse-values has no such value. */ -}}
{{- if ne (toString .Values.placeholders) "false" }}
# Any pod may take a placeholder's room. This is the lowest priority for which Cluster Autoscaler adds a node by default.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: codeco-placeholder
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
value: -10
preemptionPolicy: Never
description: Pods that stand for replicas which wait for room.
{{- end }}
