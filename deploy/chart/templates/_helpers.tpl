{{/* `helm upgrade --reuse-values` brings an older chart's defaults, so a value that 0.3 lacks may be absent. */}}

{{/* Leaves room for the longest suffix within the 63 characters of a name. */}}
{{- define "portolan.name" -}}
{{- $chart := .Values.nameOverride | default "portolan" }}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name $chart) (contains $chart .Release.Name) }}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" }}
{{- end }}

{{/* The name of objects that belong to no namespace. */}}
{{- define "portolan.clusterName" -}}
{{ include "portolan.name" . }}.{{ .Release.Namespace }}
{{- end }}

{{/* The number of sites if there are several, or else nothing. */}}
{{- define "portolan.several" -}}
{{ if gt (int .Values.sites) 1 }}{{ .Values.sites }}{{ end }}
{{- end }}

{{/* The number of nodes if one site has several, or else nothing. */}}
{{- define "portolan.replicas" -}}
{{ if gt (int .Values.replicas) 1 }}{{ .Values.replicas }}{{ end }}
{{- end }}

{{/* The size of the StatefulSet, of sites or of replicas. Nothing stands for a Deployment. */}}
{{- define "portolan.pods" -}}
{{ include "portolan.several" . | default (include "portolan.replicas" .) }}
{{- end }}

{{/* The Secret with the site's key. Nothing if the key is on the volume. */}}
{{- define "portolan.siteKey" -}}
{{- with (.Values.siteKey).existingSecret }}{{ . }}
{{- else }}{{ if include "portolan.replicas" . }}{{ include "portolan.name" . }}-site-key{{ end }}
{{- end }}
{{- end }}

{{/* Not empty if the machines reach the sites by node ports. */}}
{{- define "portolan.byNodePorts" -}}
{{ if and .Values.containerd.enabled (not .Values.containerd.url) }}true{{ end }}
{{- end }}

{{/* Not empty if the images in use are reported. */}}
{{- define "portolan.keeps" -}}
{{- $enabled := (.Values.keep).enabled }}
{{- if ternary $enabled .Values.containerd.enabled (kindIs "bool" $enabled) }}true{{ end }}
{{- end }}

{{/* The node's service account. Nothing stands for the namespace's default, which may carry pull secrets. */}}
{{- define "portolan.account" -}}
{{- $account := .Values.serviceAccount | default dict }}
{{- if or $account.name $account.annotations (include "portolan.keeps" .) }}
{{- $account.name | default (include "portolan.name" .) }}
{{- end }}
{{- end }}

{{/* The chart's accounts pull as the namespace's default account does, under which the check runs. */}}
{{- define "portolan.defaultPullSecrets" -}}
{{ include "portolan.fields" (pick (lookup "v1" "ServiceAccount" .Release.Namespace "default") "imagePullSecrets") }}
{{- end }}

{{- define "portolan.priorityClass" -}}
{{ .Values.priorityClassName | default (ternary (include "portolan.clusterName" .) "" .Values.containerd.enabled) }}
{{- end }}

{{/* These three take (list $ COMPONENT). A selector cannot change in an upgrade, so it names no version. */}}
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

{{- define "portolan.podLabels" -}}
{{ merge (include "portolan.labels" . | fromYaml) ((first .).Values.podLabels | default dict) | toJson }}
{{- end }}

{{/* Takes (list $ NUMBER). Tokens and uploads are valid at one site only, so no Service for clients selects two. */}}
{{- define "portolan.siteSelector" -}}
{{ include "portolan.selector" (list (first .) "node") }}
{{- if include "portolan.several" (first .) }}
statefulset.kubernetes.io/pod-name: {{ include "portolan.name" (first .) }}-{{ last . }}
{{- end }}
{{- end }}

{{- define "portolan.image" -}}
{{ required "set image.repository to where you pushed the image" .Values.image.repository }}
{{- with .Values.image.digest }}@{{ . }}{{ else }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "portolan.container" -}}
image: {{ include "portolan.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}

{{/* The fields that are not empty. */}}
{{- define "portolan.fields" -}}
{{- range $key, $value := . }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "portolan.service" -}}
{{ include "portolan.fields" (omit . "port" "nodePort" "annotations") | trim }}
{{- end }}

{{- define "portolan.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.persistence.storageClass }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ .Values.persistence.size }}}
{{- end }}

{{- define "portolan.port" -}}
port: {{ .port }}
{{- if .nodePort }}
{{- if eq .type "ClusterIP" }}{{ fail "a nodePort needs a Service of type NodePort or LoadBalancer" }}{{ end }}
nodePort: {{ .nodePort }}
{{- end }}
{{- end }}
