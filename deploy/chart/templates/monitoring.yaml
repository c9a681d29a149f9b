{{- if (.Values.prometheusRule).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "portolan.name" . }}
  labels: {{ mergeOverwrite (include "portolan.labels" (list . "telemetry") | fromYaml) .Values.prometheusRule.labels | toJson }}
spec: {{- .Files.Get "monitoring/rules.yaml" | nindent 2 }}
{{- end }}
{{- if (.Values.grafanaDashboard).enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "portolan.name" . }}-dashboard
  labels: {{ mergeOverwrite (include "portolan.labels" (list . "telemetry") | fromYaml) .Values.grafanaDashboard.labels | toJson }}
data:
  portolan.json: {{ .Files.Get "monitoring/dashboard.json" | quote }}
{{- end }}
