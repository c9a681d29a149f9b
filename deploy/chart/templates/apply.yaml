{{- with include "portolan.applyFiles" . | fromYaml }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "portolan.name" $ }}-apply
  labels: {{- include "portolan.labels" (list $ "node") | nindent 4 }}
data: {{- toYaml . | nindent 2 }}
{{- end }}
