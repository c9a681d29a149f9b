{{- $config := include "portolan.config" . | fromYaml }}
{{- $sites := int (.Values.sites | default 1) }}
{{- if ge (int .Values.primarySite) $sites }}{{ fail "primarySite counts from 0, and must be less than sites" }}{{ end -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "portolan.name" . }}
  labels: {{- include "portolan.labels" (list . "node") | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  {{- include "portolan.service" .Values.service | nindent 2 }}
  selector: {{- include "portolan.siteSelector" (list . (int .Values.primarySite)) | nindent 4 }}
  ports:
    - name: registry
      targetPort: registry
      {{- include "portolan.port" .Values.service | nindent 6 }}
    {{- if dig "http" "acme" "http_listen" "" $config }}
    - {name: acme-http, port: 80, targetPort: acme-http}
    {{- end }}
---
# A Service of its own, so that a load balancer for the registry does not publish the metrics.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "portolan.name" . }}-telemetry
  labels: {{- include "portolan.labels" (list . "telemetry") | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  selector: {{- include "portolan.selector" (list . "node") | nindent 4 }}
  ports:
    - {name: telemetry, port: 5001, targetPort: telemetry}
{{- if include "portolan.byNodePorts" . }}
{{- range until $sites }}
---
# The machines' way to one site. It depends on neither the cluster's DNS nor an Ingress controller, which need images too.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "portolan.name" $ }}-mirror-{{ . }}
  labels: {{- include "portolan.labels" (list $ "mirror") | nindent 4 }}
spec:
  type: NodePort
  selector: {{- include "portolan.siteSelector" (list $ .) | nindent 4 }}
  ports:
    - {name: registry, port: 5000, targetPort: registry, nodePort: {{ add (required "set containerd.nodePort" $.Values.containerd.nodePort) . }}}
{{- end }}
{{- end }}
{{- if include "portolan.several" . }}
---
# The sites' names for each other. They are needed before any site is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "portolan.name" . }}-sites
  labels: {{- include "portolan.labels" (list . "mesh") | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "portolan.selector" (list . "node") | nindent 4 }}
  ports:
    - {name: mesh-udp, port: 7420, targetPort: 7420, protocol: UDP}
    - {name: mesh-tcp, port: 7420, targetPort: 7420, protocol: TCP}
{{- end }}
{{- if .Values.mesh.enabled }}
{{- $replicas := include "portolan.replicas" . }}
{{- if and $replicas (or .Values.mesh.service.clusterIP .Values.mesh.service.loadBalancerIP) }}
{{- fail "each replica has its own mesh Service, so mesh.service takes no fixed address" }}
{{- end }}
{{- range $number := until (int ($replicas | default 1)) }}
{{- $service := deepCopy $.Values.mesh.service }}
{{- with $service.nodePort }}{{ $_ := set $service "nodePort" (add . $number) }}{{ end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "portolan.name" $ }}-mesh{{ if $replicas }}-{{ $number }}{{ end }}
  labels: {{- include "portolan.labels" (list $ "mesh") | nindent 4 }}
  annotations: {{ toJson $service.annotations }}
spec:
  {{- include "portolan.service" $service | nindent 2 }}
  # A site that has joined gets ready only once other sites have reached it.
  publishNotReadyAddresses: true
  selector: {{- include "portolan.selector" (list $ "node") | nindent 4 }}
    {{- if $replicas }}
    # Only the leader listens, so other sites need an address for each pod.
    statefulset.kubernetes.io/pod-name: {{ include "portolan.name" $ }}-{{ $number }}
    {{- end }}
  ports:
    {{- range list "udp" "tcp" }}
    - name: mesh-{{ . }}
      # By number: an upgrade by Helm 3 merges the pod's ports by their numbers, and loses one of the two names.
      targetPort: {{ splitList ":" $config.mesh.listen | last }}
      protocol: {{ upper . }}
      {{- include "portolan.port" $service | nindent 6 }}
    {{- end }}
{{- end }}
{{- end }}
