{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "portolan.name" . }}
  labels: {{ mergeOverwrite (include "portolan.labels" (list . "telemetry") | fromYaml) .Values.serviceMonitor.labels | toJson }}
spec:
  selector:
    matchLabels: {{- include "portolan.selector" (list . "telemetry") | nindent 6 }}
  endpoints:
    - {port: telemetry, path: /metrics, interval: {{ quote .Values.serviceMonitor.interval }}}
{{- end }}
