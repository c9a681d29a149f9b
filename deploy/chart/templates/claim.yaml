{{- if not (or .Values.persistence.existingClaim (include "portolan.pods" .)) }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "portolan.name" . }}
  labels: {{- include "portolan.labels" (list . "node") | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false
spec: {{- include "portolan.claim" . | nindent 2 }}
{{- end }}
