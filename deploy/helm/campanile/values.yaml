# Number of nodes: 3, or 5 to survive two failures. Before you reduce it, remove the nodes with
# `campanile cluster remove`.
replicas: 3

image:
  repository: registry.example/campanile
  # Default: the version of the chart.
  tag: ""
  # Default: IfNotPresent.
  pullPolicy: ""
# Names of secrets for the registry, such as [{name: registry}].
imagePullSecrets: []

# Secret with the keys admin.token and secrets.key.
secretName: campanile

tls:
  # Secret with the keys tls.crt, tls.key and ca.crt. The certificate needs the names *.campanile-nodes.NAMESPACE.svc,
  # campanile.NAMESPACE.svc and localhost.
  secretName: campanile-tls
  # Issuer of cert-manager that creates this secret, such as {name: internal-ca, kind: ClusterIssuer}. It must be a CA issuer.
  issuer: {}

# More sections of the configuration file, in TOML. The configuration reference has all keys.
config: |
  [egress]
  # Webhooks can call the internet only. To allow the services of this cluster, add "*.svc.cluster.local".
  allow = []

# More environment variables. They set keys of sections that the chart uses, such as
# {name: CAMPANILE_API__RATE_LIMIT, value: "5000"}.
env: []

# More files for the configuration, such as smtp.password_file: [{name: mail, secret: {secretName: mail}}] and
# [{name: mail, mountPath: /etc/mail, readOnly: true}].
extraVolumes: []
extraVolumeMounts: []

storage:
  size: 20Gi
  # Default: the storage class of the cluster.
  className: ""

resources:
  requests: {cpu: 100m, memory: 256Mi}
  limits: {memory: 2Gi}

# preferred: several nodes can run on one machine if there are too few machines. required: they wait instead.
antiAffinity: preferred

nodeSelector: {}
tolerations: []
