{{- if and .Values.containerd.enabled (not .Values.priorityClassName) }}
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ include "portolan.priorityClass" . }}
  labels: {{- include "portolan.labels" (list . "node") | nindent 4 }}
description: The registry that other pods need in order to start.
# The highest value outside the system's classes, which some clusters reserve for kube-system.
value: 1000000000
{{- end }}
