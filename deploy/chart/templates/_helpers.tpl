{{/* Leaves room for the longest suffix within the 63 characters of a name. */}}
{{- define "portolan.name" -}}
{{ ternary .Release.Name (printf "%s-portolan" .Release.Name) (contains "portolan" .Release.Name) | trunc 52 | trimSuffix "-" }}
{{- end }}

{{/* Both take (list $ COMPONENT). A selector cannot change in an upgrade, so it names no version. */}}
{{- define "portolan.selector" -}}
app.kubernetes.io/name: portolan
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "portolan.labels" -}}
{{ include "portolan.selector" . }}
app.kubernetes.io/version: {{ (first .).Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ (first .).Release.Service }}
{{- end }}

{{- define "portolan.image" -}}
{{ required "set image.repository to where you pushed the image" .Values.image.repository }}
{{- with .Values.image.digest }}@{{ . }}{{ else }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ end }}
{{- end }}

{{- define "portolan.confined" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}

{{/* The node's keys that follow from the chart's values. */}}
{{- define "portolan.config" -}}
{{- $acme := dig "http" "acme" "" (.config | default dict) }}
{{- if ne 1 (list .ingress.enabled .tls.existingSecret .tls.names $acme .plainHttp | compact | len) }}
{{- fail "set exactly one of ingress.enabled, tls.existingSecret, tls.names, config.http.acme and plainHttp" }}
{{- end -}}
storage:
  {{- /* The top of a volume is open to its fsGroup; the node keeps its keys in a private folder below. */}}
  data: /var/lib/portolan/data
http:
  {{- if .tls.existingSecret }}
  tls: {cert: /tls/tls.crt, key: /tls/tls.key}
  {{- else if .tls.names }}
  names: {{ join "," .tls.names | quote }}
  {{- else if not $acme }}
  plain: true
  {{- end }}
  {{- if .ingress.enabled }}
  public_url: https://{{ required "set ingress.host" .ingress.host }}
  {{- end }}
  listen: 0.0.0.0:5000
  telemetry_listen: 0.0.0.0:5001
mesh:
  discover: "off"
  {{- if .mesh.enabled }}
  listen: 0.0.0.0:7420
  advertise: {{ join "," .mesh.advertise | required "set mesh.advertise to where other sites reach this one" | quote }}
  {{- end }}
{{- end }}

{{/* Takes (list PREFIX KEYS). As variables, changed keys replace the pod. A JSON scalar is a TOML value, too. */}}
{{- define "portolan.variables" -}}
{{- range $key, $value := last . }}
{{- $name := printf "%s__%s" (first $) (upper $key) }}
{{- if kindIs "map" $value }}
{{- include "portolan.variables" (list $name $value) }}
{{- else }}
- name: {{ $name }}
  value: {{ toJson $value | quote }}
{{- end }}
{{- end }}
{{- end }}

{{- define "portolan.port" -}}
port: {{ .port }}
{{- if .nodePort }}
{{- if eq .type "ClusterIP" }}{{ fail "a nodePort needs a Service of type NodePort or LoadBalancer" }}{{ end }}
nodePort: {{ .nodePort }}
{{- end }}
{{- end }}
