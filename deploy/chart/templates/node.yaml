{{- $name := include "portolan.name" . }}
{{- $config := include "portolan.config" . | fromYaml }}
{{- $pods := include "portolan.pods" . }}
{{- $siteKey := include "portolan.siteKey" . }}
{{- $keeps := include "portolan.keeps" . }}
{{- $files := include "portolan.applyFiles" . | fromYaml }}
{{- $selector := dict "matchLabels" (include "portolan.selector" (list . "node") | fromYaml) }}
{{- $affinity := deepCopy (.Values.affinity | default dict) }}
{{- /* A lone pod that replaces replicas needs the term too, or the scheduler does not try it again when they have ended. */}}
{{- if and (or $pods (.Values.database).existingSecret) (not (hasKey $affinity "podAntiAffinity")) }}
{{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
{{- $_ := set $affinity "podAntiAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $apart)) }}
{{- end }}
{{- $layout := ternary "cluster" (ternary "node" "sites" (not $pods)) (not (empty (.Values.database).existingSecret)) }}
{{- $kind := ternary "Deployment" "StatefulSet" (not $pods) }}
{{- if .Release.IsUpgrade }}
{{- range $oldKind, $default := dict "Deployment" "node" "StatefulSet" "sites" }}
{{- with lookup "apps/v1" $oldKind $.Release.Namespace $name }}
{{- /* The data follows on the one volume of a Deployment, or through the database of a cluster. */}}
{{- if not (or (eq $layout (dig "metadata" "annotations" "portolan/layout" $default .)) (and (not $pods) (eq $oldKind $kind))) }}
{{- fail "this change of sites or replicas uses different volumes, and would start an empty registry: see docs/how-to/kubernetes.md" }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}
apiVersion: apps/v1
kind: {{ $kind }}
metadata:
  name: {{ $name }}
  annotations: {portolan/layout: {{ $layout }}}
  labels: {{- include "portolan.labels" (list . "node") | nindent 4 }}
spec:
  {{- if $pods }}
  {{- if .Values.persistence.existingClaim }}{{ fail "persistence.existingClaim is for one pod" }}{{ end }}
  replicas: {{ $pods }}
  serviceName: {{ $name }}-{{ $layout }}
  # The pods found their mesh or site together. Upgrades still go one by one.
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
            {{- if ne $layout "node" }}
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
          {{- with (.Values.bucket).existingSecret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          ports:
            - {name: registry, containerPort: {{ splitList ":" $config.http.listen | last }}}
            - {name: telemetry, containerPort: {{ splitList ":" $config.http.telemetry_listen | last }}}
            {{- if eq $layout "cluster" }}
            - {name: cluster, containerPort: {{ splitList ":" $config.cluster.listen | last }}}
            {{- end }}
            {{- with dig "http" "acme" "http_listen" "" $config }}
            - {name: acme-http, containerPort: {{ splitList ":" . | last }}}
            {{- end }}
            {{- if or .Values.mesh.enabled (eq $layout "sites") }}
            - {name: mesh-udp, containerPort: {{ splitList ":" $config.mesh.listen | last }}, protocol: UDP}
            - {name: mesh-tcp, containerPort: {{ splitList ":" $config.mesh.listen | last }}, protocol: TCP}
            {{- end }}
          # The first start of a new version may convert the metadata: it gets an hour.
          startupProbe: {httpGet: {path: /readyz, port: telemetry}, periodSeconds: 1, failureThreshold: 3600}
          readinessProbe: {httpGet: {path: /readyz, port: telemetry}, periodSeconds: 5, timeoutSeconds: 5}
          livenessProbe: {httpGet: {path: /livez, port: telemetry}, timeoutSeconds: 5, failureThreshold: 6}
          resources: {{ toJson .Values.resources }}
          {{- if $pods }}
          # The machines stop routing to this pod before it stops listening.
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
            {{- if $siteKey }}
            - {name: site-key, mountPath: /site-key, readOnly: true}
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
        {{- if not $pods }}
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
        {{- with $siteKey }}
        - name: site-key
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- if $pods }}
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
