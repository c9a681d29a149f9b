{{- /* Takes (list $ SUFFIX VALUE KEY). The first value stays, and outlives the release as the volumes do. */}}
{{- define "portolan.secret" }}
{{- $root := first . }}
{{- $name := printf "%s-%s" (include "portolan.name" $root) (index . 1) }}
{{- $new := index . 2 | b64enc }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "portolan.labels" (list $root "node") | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false
data:
  {{ last . | quote }}: {{ lookup "v1" "Secret" $root.Release.Namespace $name | dig "data" (last .) $new | quote }}
{{- end }}

{{- if not .Values.mesh.join.existingSecret }}
{{- if not .Values.admin.existingSecret }}
{{- /* A password needs a capital, a lower-case letter and a digit. */}}
{{- include "portolan.secret" (list . "admin" (printf "Pw1%s" (randAlphaNum 40)) .Values.admin.key) }}
{{- end }}
{{- if and (include "portolan.several" .) (not .Values.mesh.existingSecret) }}
{{- include "portolan.secret" (list . "mesh" (randAlphaNum 43) "secret") }}
# A tool that renders without the cluster draws a new value, which must not replace the root key.
immutable: true
{{- end }}
{{- end }}
{{- if and (include "portolan.replicas" .) (not (.Values.siteKey).existingSecret) }}
{{- include "portolan.secret" (list . "site-key" (randBytes 32 | sha256sum) ((.Values.siteKey).key | default "site.key")) }}
immutable: true
{{- end }}
