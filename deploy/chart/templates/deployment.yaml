{{- $config := mergeOverwrite (include "portolan.config" .Values | fromYaml) (.Values.config | default dict) -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "portolan.name" . }}
  labels: {{- include "portolan.labels" (list . "node") | nindent 4 }}
spec:
  # One process owns the data directory.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- include "portolan.selector" (list . "node") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "portolan.labels" (list . "node") | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 90
      securityContext: {{ toJson .Values.podSecurityContext }}
      {{- range $key, $value := pick .Values "imagePullSecrets" "priorityClassName" "nodeSelector" "tolerations" "affinity" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      containers:
        - name: portolan
          image: {{ include "portolan.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [serve]
          env:
            {{- include "portolan.variables" (list "PORTOLAN" $config) | trim | nindent 12 }}
            {{- if .Values.mesh.join.existingSecret }}
            - name: PORTOLAN__MESH__JOIN
              valueFrom:
                secretKeyRef: {name: {{ quote .Values.mesh.join.existingSecret }}, key: {{ quote .Values.mesh.join.key }}}
            {{- else }}
            - name: PORTOLAN_ADMIN_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: {{ required "set admin.existingSecret: otherwise the node would print a password into the cluster's logs" .Values.admin.existingSecret | quote }}
                  key: {{ quote .Values.admin.key }}
            {{- end }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: registry, containerPort: {{ splitList ":" $config.http.listen | last }}}
            - {name: telemetry, containerPort: {{ splitList ":" $config.http.telemetry_listen | last }}}
            {{- with dig "http" "acme" "http_listen" "" $config }}
            - {name: acme-http, containerPort: {{ splitList ":" . | last }}}
            {{- end }}
            {{- if .Values.mesh.enabled }}
            - {name: mesh-udp, containerPort: {{ splitList ":" $config.mesh.listen | last }}, protocol: UDP}
            - {name: mesh-tcp, containerPort: {{ splitList ":" $config.mesh.listen | last }}, protocol: TCP}
            {{- end }}
          # The first start of a new version may convert the metadata: it gets an hour.
          startupProbe: {httpGet: {path: /readyz, port: telemetry}, periodSeconds: 1, failureThreshold: 3600}
          readinessProbe: {httpGet: {path: /readyz, port: telemetry}, periodSeconds: 5, timeoutSeconds: 5}
          livenessProbe: {httpGet: {path: /livez, port: telemetry}, timeoutSeconds: 5, failureThreshold: 6}
          resources: {{ toJson .Values.resources }}
          securityContext: {{- include "portolan.confined" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/portolan}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: {{ .Values.persistence.existingClaim | default (include "portolan.name" .) | quote }}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
