# Default values for the Lockstep chart. See README.md for an overview and docs/deploy/kubernetes.md
# in the Lockstep repository for step-by-step instructions.

# Number of Lockstep nodes: 1, 3, 5 or 7. Always change this with `helm upgrade`, because
# `kubectl scale` does not update cluster membership.
replicas: 3

image:
  # There is no public image yet. Build one with `make image` and push it to your registry.
  repository: lockstep
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent

# Credentials for a private registry.
imagePullSecrets: []
# - name: registry-credentials

# Do not change the next four values after installation. Nodes store their names and addresses on disk.

# Replaces "lockstep" in resource names and in the app.kubernetes.io/name label.
nameOverride: ""
# Prefix for all resource names. Defaults to <release>-lockstep, or to the release name alone if it
# already contains "lockstep".
fullnameOverride: ""
# Lockstep cluster name. Defaults to the resource name prefix.
cluster: ""
# DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local

# Labels added to all resources and pods. They are not added to selectors or volume claim templates.
commonLabels: {}

# Additional node configuration (see docs/reference/configuration.md), written as nested keys.
# Changing it triggers a rolling restart.
config:
  log:
    format: json

tls:
  # Where certificates come from:
  #   generated     Helm creates a CA and issues the certificates. Do not use this with
  #                 `helm template` or Argo CD, which would create a new CA on every render.
  #   cert-manager  cert-manager issues and renews the certificates.
  #   secret        You provide the certificates in existing Secrets.
  # If you use "secret" or issuerRef, you must also list the allowed client names in config.tls.clients.
  source: generated
  # Lifetime of node and client certificates, in days.
  days: 730
  # Additional DNS names for the node certificate, such as a load balancer's host name.
  extraNames: []
  # Increment this number to renew all generated certificates immediately.
  generation: 1
  # An existing cert-manager issuer, for example {kind: ClusterIssuer, name: internal}. If empty, the
  # chart creates a dedicated CA for this release.
  issuerRef: {}
  # Existing Secrets to use when source is "secret". Each must contain ca.crt, tls.crt and tls.key.
  secrets:
    nodes: ""
    operator: ""
    # Only required if monitoring.serviceMonitor is enabled.
    prometheus: ""

# Principals to issue client certificates for. Each certificate is stored in a Secret named
# <prefix>-client-<principal>.
clients: []

# Annotations for the objects that applications mount, so that a replicator can copy them to other
# namespaces. They are never added to the CA, node or operator Secrets.
clientAnnotations:
  # Annotations for the <prefix>-client ConfigMap, which all clients share. It contains no secrets.
  configMap: {}
  # Annotations for each client's Secret, keyed by principal. Anyone who can read a copy of the Secret
  # can authenticate as that principal.
  secrets: {}
  #   shop: {example.com/replicate-to: shop}

# Principals that can manage cluster membership and permissions. The chart's Jobs and console pod
# authenticate as the first principal in the list.
operators: [operator]

# If rules is not empty, every install and upgrade overwrites the cluster's rules and quotas, and
# grants the admin permission to the operators. If it is empty, the chart manages neither, and a new
# cluster allows any authenticated client to use any lock.
permissions:
  rules: []
  # - {principal: shop, path: /shop, permissions: "acquire,value"}

  # Quotas keep a client from exhausting memory. They apply to each principal, so lower them or raise
  # the memory limit if you have many. These rate limiters and run records use up to 200 MiB.
  quotas:
    - {principal: "*", sessions: 10000, locks: 100000, waiters: 10000, limiters: 50000, runs: 50000}

# Passwords for the web UI, the HTTP API and Redis clients, imported from existing Secrets. Removing
# an entry does not revoke the password.
passwords: []
# - {principal: shop, secret: shop-lockstep, key: password}

redis:
  # Accept Redis lock clients on port 6379.
  enabled: false

# Persistent volumes for each node. Leave class empty to use the default storage class. Kubernetes
# does not allow these settings to change after installation.
storage:
  data: {size: 10Gi, class: ""}
  backups: {size: 10Gi, class: ""}

# Scale down to zero pods without changing cluster membership or deleting any volumes.
stopped: false

# Disaster recovery. Requires stopped=true. Set either claim or survivor, but not both.
restore:
  # PersistentVolumeClaim that contains the backup to restore.
  claim: ""
  # Backup file or directory on that volume. For a directory, the newest backup is used.
  path: ""
  # Pod to recover from after a majority of the data volumes has been lost. The Job is a dry run
  # unless flags includes --accept-loss.
  survivor: ""
  # Extra flags for `lockstepd backup restore` or `lockstepd recover`. Both commands require
  # --old-cluster-stopped unless the cluster is part of a federation.
  flags: []

# Maximum time a terminating pod keeps running while the cluster needs it for quorum.
terminationGracePeriodSeconds: 3600
# Delay between pod restarts during a rollout. This gives cached DNS records for the old pod IP,
# which usually have a 30-second TTL, time to expire.
minReadySeconds: 30

# Resources for each node. Lockstep sizes its internal limits based on the memory limit, which
# should be at least 512Mi.
resources:
  requests: {cpu: 250m, memory: 2Gi}
  limits: {memory: 2Gi}

# Schedule each pod on a different Kubernetes node. Only disable this for testing, because a single
# machine failure could then cause a loss of quorum.
onePerMachine: true
# Whether an even spread across zones is preferred (ScheduleAnyway) or required (DoNotSchedule).
zoneSpread: ScheduleAnyway

## Settings for all pods

# Lockstep does not use the Kubernetes API, so the service account token is never mounted.
# Do not switch to a new account in an upgrade that also reduces replicas, because the scale-down Job
# runs before Helm creates the account.
serviceAccount:
  create: true
  # Defaults to the resource name prefix, or to "default" if create is false.
  name: ""
  annotations: {}
# User and group ID to run as. Set to null on platforms that assign IDs, such as OpenShift.
userID: 7411
nodeSelector: {}
tolerations: []
priorityClassName: ""

## Settings for the StatefulSet pods

podAnnotations: {}
podLabels: {}
# Affinity rules, applied in addition to the anti-affinity rule from onePerMachine.
affinity: {}
# Additional environment variables for the lockstep container.
env: []
# Additional volumes, and where to mount them in the lockstep container. Both also apply to the
# restore Job, which uses the same node configuration.
extraVolumes: []
extraVolumeMounts: []
# Additional containers. For example, a sidecar can mount the "backups" volume and upload its
# contents to object storage.
extraContainers: []
extraInitContainers: []

## Settings for the Job, console and `helm test` pods

tools:
  podAnnotations: {}
  podLabels: {}
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 256Mi}

console:
  # Run a pod with the lockstep CLI for use with `kubectl exec`. Anyone who can exec into this pod
  # has operator access.
  enabled: true

## Networking and monitoring

# The client Service, which routes to ready nodes.
service:
  type: ClusterIP
  annotations: {}

# Ingress for the web UI and the HTTP API. Users must log in with a password (see passwords).
ingress:
  enabled: false
  className: ""
  # Public host name. Required.
  host: ""
  # Secret with the TLS certificate for that host. If empty, the controller's default is used.
  tlsSecretName: ""
  # Configure the controller to connect to the backend over HTTPS with TLS 1.3. Never give it a
  # Lockstep client certificate, or every visitor will be authenticated as that client.
  annotations: {}

networkPolicy:
  enabled: false
  # Peers that can connect to the client ports, in the format of a NetworkPolicy's `from` field. The
  # default allows all pods in this namespace. Pods in this release are always allowed.
  clients:
    - podSelector: {}
  # Peers that can connect to the metrics port. An empty list allows none.
  monitoring: []

monitoring:
  # Create a ServiceMonitor and alert rules. Both require the Prometheus Operator.
  serviceMonitor: false
  prometheusRule: false
  # Create a dashboard ConfigMap for the Grafana sidecar.
  dashboard: false
  # Additional labels for these resources, to match your Prometheus selectors.
  labels: {}
