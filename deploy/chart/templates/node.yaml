{{- $name := include "portolan.name" . }}
{{- $config := include "portolan.config" . | fromYaml }}
{{- $several := include "portolan.several" . }}
{{- $keeps := include "portolan.keeps" . }}
{{- $files := include "portolan.applyFiles" . | fromYaml }}
{{- $selector := dict "matchLabels" (include "portolan.selector" (list . "node") | fromYaml) }}
{{- $affinity := deepCopy (.Values.affinity | default dict) }}
{{- if and $several (not (hasKey $affinity "podAntiAffinity")) }}
{{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
{{- $_ := set $affinity "podAntiAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $apart)) }}
{{- end }}
{{- if and .Release.IsUpgrade (lookup "apps/v1" (ternary "StatefulSet" "Deployment" (not $several)) .Release.Namespace $name) }}
{{- fail "one site and several use different volumes, so this change of sites would start an empty registry" }}
{{- end -}}
apiVersion: apps/v1
kind: {{ if $several }}StatefulSet{{ else }}Deployment{{ end }}
metadata:
  name: {{ $name }}
  labels: {{- include "portolan.labels" (list . "node") | nindent 4 }}
spec:
  {{- if $several }}
  {{- if .Values.persistence.existingClaim }}{{ fail "persistence.existingClaim is for one site" }}{{ end }}
  replicas: {{ $several }}
  serviceName: {{ $name }}-sites
  # The sites found their mesh together. Upgrades still go one by one.
  podManagementPolicy: Parallel
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {{- include "portolan.claim" . | nindent 8 }}
  {{- else }}
  # One process owns the data directory.
  replicas: 1
  strategy: {type: Recreate}
  {{- end }}
  selector: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ include "portolan.podLabels" (list . "node") }}
      {{- $annotations := dict "kubectl.kubernetes.io/default-container" "portolan" }}
      annotations: {{ merge $annotations (.Values.podAnnotations | default dict) | toJson }}
    spec:
      serviceAccountName: {{ include "portolan.account" . | default "default" | quote }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 90
      securityContext: {{ toJson .Values.podSecurityContext }}
      {{- $fields := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "topologySpreadConstraints" }}
      {{- $fields = merge $fields (dict "affinity" $affinity "priorityClassName" (include "portolan.priorityClass" .)) }}
      {{- include "portolan.fields" $fields | trim | nindent 6 }}
      containers:
        - name: portolan
          {{- include "portolan.container" . | nindent 10 }}
          args: [serve]
          env:
            {{- if $several }}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- end }}
            {{- if not .Values.mesh.join.existingSecret }}
            - name: PORTOLAN_ADMIN_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: {{ .Values.admin.existingSecret | default (printf "%s-admin" $name) | quote }}
                  key: {{ quote .Values.admin.key }}
            {{- end }}
            {{- include "portolan.env" . | trim | nindent 12 }}
          ports:
            - {name: registry, containerPort: {{ splitList ":" $config.http.listen | last }}}
            - {name: telemetry, containerPort: {{ splitList ":" $config.http.telemetry_listen | last }}}
            {{- with dig "http" "acme" "http_listen" "" $config }}
            - {name: acme-http, containerPort: {{ splitList ":" . | last }}}
            {{- end }}
            {{- if or .Values.mesh.enabled $several }}
            - {name: mesh-udp, containerPort: {{ splitList ":" $config.mesh.listen | last }}, protocol: UDP}
            - {name: mesh-tcp, containerPort: {{ splitList ":" $config.mesh.listen | last }}, protocol: TCP}
            {{- end }}
          # The first start of a new version may convert the metadata: it gets an hour.
          startupProbe: {httpGet: {path: /readyz, port: telemetry}, periodSeconds: 1, failureThreshold: 3600}
          readinessProbe: {httpGet: {path: /readyz, port: telemetry}, periodSeconds: 5, timeoutSeconds: 5}
          livenessProbe: {httpGet: {path: /livez, port: telemetry}, timeoutSeconds: 5, failureThreshold: 6}
          resources: {{ toJson .Values.resources }}
          {{- if $several }}
          # The machines stop routing to this site before it stops listening.
          lifecycle: {preStop: {sleep: {seconds: 3}}}
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/portolan}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- if $config.mesh.secret_file }}
            - {name: mesh-secret, mountPath: /mesh, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- if $keeps }}
        - name: keep
          {{- include "portolan.container" . | nindent 10 }}
          args:
            - keep
            - cluster
            - --kubernetes
            - --follow
            - --data={{ $config.storage.data }}
            {{- range append ((.Values.keep).images | default list) .Values.containerd.pauseImage | compact }}
            - {{ printf "--image=%s" . | quote }}
            {{- end }}
            {{- range .Values.containerd.privateRegistries }}
            - {{ printf "--private=%s" . | quote }}
            {{- end }}
          resources: {{ .Values.sidecarResources | default dict | toJson }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/portolan}
            - {name: kubernetes, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
        {{- end }}
        {{- if $files }}
        - name: apply
          {{- include "portolan.container" . | nindent 10 }}
          args: [apply, --file=/apply, --yes, --follow, --data={{ $config.storage.data }}]
          resources: {{ .Values.sidecarResources | default dict | toJson }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/portolan}
            - {name: apply, mountPath: /apply, readOnly: true}
        {{- end }}
      volumes:
        {{- if not $several }}
        - name: data
          persistentVolumeClaim:
            claimName: {{ .Values.persistence.existingClaim | default $name | quote }}
        {{- end }}
        {{- if $keeps }}
        # Only the reporter gets the token, not the container that faces the network.
        - name: kubernetes
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
        {{- if $config.mesh.secret_file }}
        - name: mesh-secret
          secret: {secretName: {{ .Values.mesh.existingSecret | default (printf "%s-mesh" $name) | quote }}, defaultMode: 0440}
        {{- end }}
        {{- if $files }}
        - name: apply
          configMap: {name: {{ $name }}-apply}
        {{- end }}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- if $several }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "portolan.labels" (list . "node") | nindent 4 }}
spec:
  maxUnavailable: 1
  selector: {{ toJson $selector }}
{{- end }}
