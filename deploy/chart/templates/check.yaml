{{- if dig "enabled" true (.Values.check | default dict) }}
{{- $name := include "portolan.name" . }}
# The new image must start and accept the new configuration while the old node still serves. The Job runs before the
# release changes, so it can rely on nothing that the chart makes.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-check
  labels: {{- include "portolan.labels" (list . "check") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 3600
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{ include "portolan.podLabels" (list . "check") }}
    spec:
      restartPolicy: Never
      {{- if not (dig "create" true (.Values.serviceAccount | default dict)) }}
      serviceAccountName: {{ include "portolan.account" . | default "default" | quote }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{ toJson .Values.podSecurityContext }}
      {{- include "portolan.fields" (pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName") | trim | nindent 6 }}
      affinity:
        {{- with (.Values.affinity).nodeAffinity }}
        nodeAffinity: {{ toJson . }}
        {{- end }}
        # The image is pulled onto the node's machine. If there is no node, a pod that matches its own term runs anywhere.
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ omit (include "portolan.selector" (list . "node") | fromYaml) "app.kubernetes.io/component" | toJson }}
                matchExpressions: [{key: app.kubernetes.io/component, operator: In, values: [node, check]}]
      containers:
        - name: check
          {{- include "portolan.container" . | nindent 10 }}
          args: [config, validate, --skip-files]
          env:
            {{- if or (include "portolan.pods" .) (.Values.database).existingSecret }}
            - {name: POD_NAME, value: {{ $name }}-0}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- end }}
            {{- include "portolan.env" . | trim | nindent 12 }}
          resources:
            requests: {cpu: 5m, memory: 16Mi}
            limits: {{ (.Values.resources).limits | default dict | toJson }}
{{- end }}
