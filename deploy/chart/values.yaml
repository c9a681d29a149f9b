# Required: image.repository, and one of ingress, tls, config.http.acme and plainHttp.

image:
  # Where you pushed the image. Not this installation: it could not start again.
  repository: ""
  # Empty: the chart's version. A digest wins over the tag.
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
# For example [{name: my-registry}].
imagePullSecrets: []

# 2 or 3: a StatefulSet of so many sites, each with its own machine and volume. Choose between one and several at the start.
sites: 1
# The site, counted from 0, behind the Service and the Ingress. It takes the pushes.
primarySite: 0

# More than 1: one site of so many nodes, each with its own machine and volume. It needs `bucket` and `database`.
replicas: 1

# Object storage for the blobs. The volume then holds only a working copy of them.
bucket:
  # s3://NAME/PREFIX, gs://… or az://…
  url: ""
  # A Secret whose keys become variables, such as AWS_ACCESS_KEY_ID. For a role, set serviceAccount.annotations instead.
  existingSecret: ""

# The Secret with the postgres:// URL of the database that the nodes share.
database:
  existingSecret: ""
  key: uri

# The Secret with the key that the nodes share: 64 random hex digits for a new site, or an existing site's identity/node.key.
siteKey:
  # Empty: with several replicas, the chart makes NAME-site-key.
  existingSecret: ""
  key: site.key

# The Secret with the password of the user admin, which the site that founded the mesh sets at its first start, and at a
# start after the Secret has changed. A password that is changed in Portolan stays, and the Secret then has an old one.
# A site that joins a mesh needs none.
admin:
  # Empty: the chart makes NAME-admin, with a random password.
  existingSecret: ""
  key: password

# An Ingress ends TLS in front of the node, and reaches the node in plain HTTP over the pods' network.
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

# Also takes clusterIP, externalTrafficPolicy, loadBalancerClass, loadBalancerIP and loadBalancerSourceRanges; so does mesh.service.
service:
  type: ClusterIP
  port: 5000
  # 0: Kubernetes chooses.
  nodePort: 0
  annotations: {}

mesh:
  # Accept links from other sites, by UDP and TCP. A site that only dials out needs just `join`.
  enabled: false
  # HOST:PORT at which other sites reach the Service below. With several replicas, each has a Service: list all.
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
  # Several sites that join no mesh derive their root key from this Secret's key `secret`: 32 or more random characters,
  # which must never change. Empty: the chart makes NAME-mesh.
  existingSecret: ""

# Claims outlive `helm uninstall`.
persistence:
  size: 50Gi
  # Empty: the cluster's default.
  storageClass: ""
  existingClaim: ""

# A DaemonSet makes each machine's containerd pull through the sites.
containerd:
  enabled: false
  # The node port of the first site. The others take the next ones.
  nodePort: 30500
  # The host at which a machine finds these ports. Empty: its own address. If the node ends TLS, a name in its certificate.
  host: ""
  # With an Ingress, these ports speak plain HTTP, and pull secrets cross the pods' network so. true accepts that.
  plainHttp: false
  # In place of node ports, for one site: its URL as the machines reach it. They do not resolve the names of Services.
  url: ""
  # A CA certificate on each machine, if the node's certificate is not from a public authority.
  caFile: ""
  # containerd's config_path.
  configPath: /etc/containerd/certs.d
  # containerd's sandbox image, which no pod names. Empty: it is looked for among the machines' images.
  pauseImage: ""
  # Registries whose cache is private. A pod's pull secret for such a registry holds a robot of Portolan.
  privateRegistries: []
  # With SELinux: {type: spc_t}. Other containers may not write containerd's files.
  seLinuxOptions: {}
  nodeSelector: {}
  tolerations: [{operator: Exists}]
  resources:
    requests: {cpu: 5m, memory: 16Mi}

# A second container reports the cluster's images, so that each site stores them. It may list pods, workloads and machines.
keep:
  # true, false, or auto: with containerd.enabled.
  enabled: auto
  # More images to keep.
  images: []

# Public caches, which everyone who reaches the node can use: a list of hosts, and of names from `portolan upstream presets`.
# auto: dockerhub, k8s, ghcr, quay, gcr, mcr and ecr-public if the machines use node ports and the site joins no mesh.
caches: auto

# A file for `portolan apply`, for example {projects: [{name: shop}]}. It creates and changes, and deletes nothing.
apply: {}

# Before an upgrade or a rollback, a Job tries the image and the configuration.
check:
  enabled: true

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
config: {}

resources:
  requests: {cpu: 100m, memory: 128Mi}
# Of the containers `keep` and `apply`.
sidecarResources:
  requests: {cpu: 5m, memory: 32Mi}
# On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise each start visits every blob.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
podAnnotations: {}
podLabels: {}
nameOverride: ""
fullnameOverride: ""
# The node uses the namespace's default account unless `keep` is on, or a name or annotations are given.
serviceAccount:
  create: true
  name: ""
  annotations: {}
# Empty: with containerd.enabled, a class of the chart's own, just below those of the system.
priorityClassName: ""
nodeSelector: {}
tolerations: []
# A podAntiAffinity here replaces the rule of one node per machine.
affinity: {}
topologySpreadConstraints: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
