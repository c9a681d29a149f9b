{{/* The node's keys that follow from the chart's values. */}}
{{- define "portolan.derivedConfig" -}}
{{- $name := include "portolan.name" . }}
{{- $several := include "portolan.several" . }}
{{- $replicas := include "portolan.replicas" . }}
{{- $siteKey := include "portolan.siteKey" . }}
{{- with .Values }}
{{- $acme := dig "http" "acme" "" (.config | default dict) }}
{{- if ne 1 (list .ingress.enabled .tls.existingSecret .tls.names $acme .plainHttp | compact | len) }}
{{- fail "set exactly one of ingress.enabled, tls.existingSecret, tls.names, config.http.acme and plainHttp" }}
{{- end }}
{{- if and $several (or $siteKey (.bucket).url (.database).existingSecret) }}
{{- fail "replicas, bucket, database and siteKey are for one site: set sites to 1" }}
{{- end }}
{{- if or $replicas (.database).existingSecret }}
{{- if and $acme (not $acme.http_listen) }}{{ fail "with a database, ACME needs config.http.acme.http_listen" }}{{ end }}
{{- if not (.database).existingSecret }}{{ fail "several replicas need database.existingSecret" }}{{ end }}
{{- if not (.bucket).url }}{{ fail "a database needs bucket.url" }}{{ end }}
{{- if not $siteKey }}{{ fail "one replica with a database needs siteKey.existingSecret" }}{{ end }}
cluster:
  listen: 0.0.0.0:5003
  advertise: $(POD_IP)
{{- end }}
storage:
  {{- with (.bucket).url }}
  bucket: {{ quote . }}
  {{- end }}
  {{- if $siteKey }}
  key: /site-key/{{ (.siteKey).key | default "site.key" }}
  {{- end }}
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
  {{- if not (or $several $replicas) }}
  {{- /* The next pod starts only when this one has ended. */}}
  drain: 2s
  {{- end }}
mesh:
  discover: "off"
  {{- if $several }}
  {{- if .mesh.enabled }}{{ fail "mesh.enabled is for one site: several sites only dial out" }}{{ end }}
  {{- if $acme }}{{ fail "config.http.acme is for one site: the CA would reach only one of several" }}{{ end }}
  {{- if gt (len $name) 21 }}{{ fail "with several sites the name may have 21 characters: set fullnameOverride" }}{{ end }}
  listen: 0.0.0.0:7420
  advertise: $(POD_NAME).{{ $name }}-sites:7420,$(POD_IP):7420
  peers: {{ range until (int $several) }}{{ if . }},{{ end }}{{ $name }}-{{ . }}.{{ $name }}-sites:7420{{ end }}
  {{- if not .mesh.join.existingSecret }}
  secret_file: /mesh/secret
  {{- end }}
  {{- else if .mesh.enabled }}
  listen: 0.0.0.0:7420
  advertise: {{ join "," .mesh.advertise | required "set mesh.advertise to where other sites reach this one" | quote }}
  {{- end }}
{{- end }}
{{- end }}

{{/* All of the node's keys. As an alias, the Ingress's host is pulled from the sites directly. */}}
{{- define "portolan.config" -}}
{{- $config := mergeOverwrite (include "portolan.derivedConfig" . | fromYaml) (.Values.config | default dict) }}
{{- if .Values.ingress.enabled }}
{{- $aliases := append ($config.http.aliases | default "" | nospace | splitList ",") .Values.ingress.host }}
{{- $_ := set $config.http "aliases" ($aliases | compact | uniq | join ",") }}
{{- end }}
{{- toYaml $config }}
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

{{/* The node's variables but its password. Some refer to POD_NAME and POD_IP. */}}
{{- define "portolan.env" -}}
{{- include "portolan.variables" (list "PORTOLAN" (include "portolan.config" . | fromYaml)) }}
{{- with .Values.mesh.join.existingSecret }}
- name: PORTOLAN__MESH__JOIN
  valueFrom:
    secretKeyRef: {name: {{ quote . }}, key: {{ quote $.Values.mesh.join.key }}}
{{- end }}
{{- with (.Values.database).existingSecret }}
- name: PORTOLAN__CLUSTER__DATABASE
  valueFrom:
    secretKeyRef: {name: {{ quote . }}, key: {{ $.Values.database.key | default "uri" | quote }}}
{{- end }}
{{- range .Values.extraEnv }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The files for `portolan apply`, by name. */}}
{{- define "portolan.applyFiles" -}}
{{- $caches := .Values.caches }}
{{- if kindIs "string" $caches }}
{{- $caches = list }}
{{- if and (include "portolan.byNodePorts" .) (not .Values.mesh.join.existingSecret) }}
{{- $presets := dict "dockerhub" "docker.io" "k8s" "registry.k8s.io" "ghcr" "ghcr.io" "quay" "quay.io" "gcr" "gcr.io" "mcr" "mcr.microsoft.com" "ecr-public" "public.ecr.aws" }}
{{- range $preset, $host := $presets }}
{{- if not (has $host ($.Values.containerd.privateRegistries | default list)) }}
{{- $caches = append $caches $preset }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- with $caches }}
{{- /* The suffix keeps the chart from publishing an upstream that was made by hand under its preset's name, with a log-in. */}}
caches.yaml: |
  {{- range . }}
  {{- $name := printf "%s-mirror" (regexReplaceAll "[.:]" . "-") }}
  ---
  upstreams: [{name: {{ $name }}, {{ if regexMatch "[.:]" . }}url: "https://{{ . }}"{{ else }}preset: {{ . }}{{ end }}, public: true}]
  projects: [{name: {{ $name }}, public: true, proxy: {upstreams: [{{ $name }}]}}]
  {{- end }}
{{- end }}
{{- with .Values.apply }}
values.yaml: {{ toYaml . | quote }}
{{- end }}
{{- end }}
