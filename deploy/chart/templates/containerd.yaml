{{- if .Values.containerd.enabled }}
{{- $url := required "set containerd.url to where the cluster's machines reach the node" .Values.containerd.url }}
{{- $ca := .Values.containerd.caFile }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "portolan.name" . }}-containerd
  labels: {{- include "portolan.labels" (list . "containerd") | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "portolan.selector" (list . "containerd") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "portolan.labels" (list . "containerd") | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The URL is tried from where containerd will use it.
      hostNetwork: true
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: {{ toJson .Values.containerd.tolerations }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      securityContext: {runAsUser: 65532, runAsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      initContainers:
        - name: setup
          image: {{ include "portolan.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [mirror, setup, containerd, --own-images, --server, {{ quote $url }}, --node, {{ quote $url }}{{ with $ca }}, --ca, {{ quote . }}{{ end }}]
          securityContext:
            runAsUser: 0
            runAsGroup: 0
            {{- include "portolan.confined" . | nindent 12 }}
          volumeMounts:
            - {name: hosts, mountPath: /etc/containerd/certs.d}
            {{- with $ca }}
            - {name: ca, mountPath: {{ quote . }}, readOnly: true}
            {{- end }}
      containers:
        - name: pause
          image: {{ quote .Values.containerd.pauseImage }}
          resources:
            requests: {cpu: 1m, memory: 4Mi}
          securityContext: {{- include "portolan.confined" . | nindent 12 }}
      volumes:
        - name: hosts
          hostPath: {path: {{ quote .Values.containerd.configPath }}, type: DirectoryOrCreate}
        {{- with $ca }}
        - name: ca
          hostPath: {path: {{ quote . }}, type: File}
        {{- end }}
{{- end }}
