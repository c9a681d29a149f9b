{{- if .Values.containerd.enabled }}
{{- $name := printf "%s-containerd" (include "portolan.name" .) }}
{{- $values := .Values.containerd }}
{{- $urls := compact (list $values.url) }}
{{- if include "portolan.byNodePorts" . }}
{{- $origin := printf "http://%s" ($values.host | default "$(HOST_IP)") }}
{{- if not (or .Values.ingress.enabled .Values.plainHttp) }}
{{- $origin = printf "https://%s" (required "set containerd.host or containerd.url to a name in the node's certificate" $values.host) }}
{{- else if not (or .Values.plainHttp $values.plainHttp) }}
{{- fail "with an Ingress, pull secrets would travel between machines in plain HTTP: let the node end TLS, or set containerd.plainHttp=true if the pods' network is encrypted or trusted (see docs/how-to/kubernetes.md)" }}
{{- end }}
{{- range until (int (.Values.sites | default 1)) }}
{{- $urls = append $urls (printf "%s:%d" $origin (add $values.nodePort .)) }}
{{- end }}
{{- else if include "portolan.several" . }}
{{- fail "containerd.url is for one site: the machines reach several by node ports" }}
{{- end }}
{{- $essential := list (include "portolan.image" .) $values.pauseImage | compact }}
{{- range $essential }}
{{- $registry := regexFind "^([^/]*[.:][^/]*|localhost)/" . | trimSuffix "/" | default "docker.io" }}
{{- if has $registry ($values.privateRegistries | default list) }}
{{- fail (printf "containerd.privateRegistries can't have %s: it would have no fallback, and Portolan needs %s to start" $registry .) }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}
  labels: {{- include "portolan.labels" (list . "containerd") | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "portolan.selector" (list . "containerd") | nindent 6 }}
  # The files stay while a pod is replaced, so a machine that is offline need not hold up the others.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 50%}}
  template:
    metadata:
      labels: {{ include "portolan.podLabels" (list . "containerd") }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      # The URLs are tried from where containerd will use them.
      hostNetwork: true
      priorityClassName: {{ include "portolan.priorityClass" . | quote }}
      nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") ($values.nodeSelector | default dict) | toJson }}
      tolerations: {{ toJson $values.tolerations }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      securityContext:
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
        {{- with $values.seLinuxOptions }}
        seLinuxOptions: {{ toJson . }}
        {{- end }}
      containers:
        - name: mirror
          {{- include "portolan.container" . | nindent 10 }}
          args:
            - mirror
            - setup
            - containerd
            - --follow
            - --daemon-set={{ $name }}
            - --ready-file=/run/portolan/ready
            {{- range $flag, $all := dict "node" $urls "ca" (list $values.caFile) "essential" $essential "private" $values.privateRegistries }}
            {{- range $all | default list | compact }}
            - {{ printf "--%s=%s" $flag . | quote }}
            {{- end }}
            {{- end }}
          env:
            - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
          {{- $ready := "exec: {command: [portolan, mirror, ready, /run/portolan/ready]}, timeoutSeconds: 10" }}
          startupProbe: { {{- $ready }}, periodSeconds: 3, failureThreshold: 28800}
          readinessProbe: { {{- $ready }}, periodSeconds: 30}
          resources: {{ $values.resources | default dict | toJson }}
          volumeMounts:
            - {name: hosts, mountPath: /etc/containerd/certs.d}
            - {name: run, mountPath: /run/portolan}
            {{- with $values.caFile }}
            - {name: ca, mountPath: {{ quote . }}, readOnly: true}
            {{- end }}
      volumes:
        - name: hosts
          hostPath: {path: {{ quote $values.configPath }}, type: DirectoryOrCreate}
        - {name: run, emptyDir: {}}
        {{- with $values.caFile }}
        - name: ca
          hostPath: {path: {{ quote . }}, type: File}
        {{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "portolan.labels" (list . "containerd") | nindent 4 }}
{{- include "portolan.defaultPullSecrets" . }}
---
# A pod that is stopped asks whether its DaemonSet still exists. If not, it removes its machine's files.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- include "portolan.labels" (list . "containerd") | nindent 4 }}
rules:
  - {verbs: [get], apiGroups: [apps], resources: [daemonsets], resourceNames: [{{ $name }}]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "portolan.labels" (list . "containerd") | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}]
{{- end }}
