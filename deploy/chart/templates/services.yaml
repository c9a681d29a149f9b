{{- $config := mergeOverwrite (include "portolan.config" .Values | fromYaml) (.Values.config | default dict) -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "portolan.name" . }}
  labels: {{- include "portolan.labels" (list . "node") | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "portolan.selector" (list . "node") | nindent 4 }}
  ports:
    - name: registry
      targetPort: registry
      {{- include "portolan.port" .Values.service | nindent 6 }}
    {{- if dig "http" "acme" "http_listen" "" $config }}
    - {name: acme-http, port: 80, targetPort: acme-http}
    {{- end }}
---
# A Service of its own, so that a load balancer for the registry does not publish the metrics.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "portolan.name" . }}-telemetry
  labels: {{- include "portolan.labels" (list . "telemetry") | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  selector: {{- include "portolan.selector" (list . "node") | nindent 4 }}
  ports:
    - {name: telemetry, port: 5001, targetPort: telemetry}
{{- if .Values.mesh.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "portolan.name" . }}-mesh
  labels: {{- include "portolan.labels" (list . "mesh") | nindent 4 }}
  annotations: {{ toJson .Values.mesh.service.annotations }}
spec:
  type: {{ .Values.mesh.service.type }}
  # A site that has joined gets ready only once other sites have reached it.
  publishNotReadyAddresses: true
  selector: {{- include "portolan.selector" (list . "node") | nindent 4 }}
  ports:
    {{- range list "udp" "tcp" }}
    - name: mesh-{{ . }}
      # By number: an upgrade by Helm 3 merges the pod's ports by their numbers, and loses one of the two names.
      targetPort: {{ splitList ":" $config.mesh.listen | last }}
      protocol: {{ upper . }}
      {{- include "portolan.port" $.Values.mesh.service | nindent 6 }}
    {{- end }}
{{- end }}
