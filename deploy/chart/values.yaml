# Required: image.repository, admin.existingSecret, and one of ingress, tls, config.http.acme and plainHttp.

image:
  # Where you pushed the image. Not this node: it could not start again.
  repository: ""
  # Empty: the chart's version. A digest wins over the tag.
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
# For example [{name: my-registry}].
imagePullSecrets: []

# The Secret with the password of the user admin, which is set at every start. A site that joins a mesh needs none.
admin:
  existingSecret: ""
  key: password

# An Ingress ends TLS in front of the node.
ingress:
  enabled: false
  host: ""
  className: ""
  # Empty: the controller's default certificate.
  tlsSecret: ""
  # Layers are large and may be slow. Other controllers need the same in their own words.
  annotations:
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "900"

# The node ends TLS itself: with a Secret of type kubernetes.io/tls, or with the mesh's own CA for these names and addresses.
tls:
  existingSecret: ""
  names: []

# No TLS at all: for a network you trust, or behind a proxy of your own.
plainHttp: false

service:
  type: ClusterIP
  port: 5000
  # 0: Kubernetes chooses.
  nodePort: 0
  annotations: {}

mesh:
  # Accept links from other sites, by UDP and TCP. A site that only dials out needs just `join`.
  enabled: false
  # HOST:PORT at which other sites reach the Service below.
  advertise: []
  service:
    type: LoadBalancer
    port: 7420
    nodePort: 0
    annotations: {}
  # The Secret with an invitation. It is used at the first start only.
  join:
    existingSecret: ""
    key: token

# The claim outlives `helm uninstall`.
persistence:
  size: 50Gi
  # Empty: the cluster's default.
  storageClass: ""
  existingClaim: ""

# A DaemonSet makes each machine's containerd pull public images through this node.
containerd:
  enabled: false
  # The node as the machines reach it. They do not resolve the names of Services.
  url: ""
  # A CA certificate on each machine, if that URL's certificate is not from a public authority.
  caFile: ""
  # containerd's config_path.
  configPath: /etc/containerd/certs.d
  pauseImage: registry.k8s.io/pause:3.10
  tolerations: [{operator: Exists}]

# For the Prometheus operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

# The alerts of monitoring/rules.yaml. Enable them once for a Prometheus that scrapes an authority.
prometheusRule:
  enabled: false
  labels: {}

# monitoring/dashboard.json as a ConfigMap, with the label that Grafana's sidecar looks for.
grafanaDashboard:
  enabled: false
  labels: {grafana_dashboard: "1"}

# Other keys of docs/configuration.md, for example {proxy: {cache: 20GiB}}.
config:
  http:
    # The next pod starts only when this one has ended.
    drain: 2s

resources:
  requests: {cpu: 100m, memory: 128Mi}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise each start visits every blob.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
podAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
