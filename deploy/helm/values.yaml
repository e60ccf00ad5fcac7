# The manual is at https://github.com/forkbikash/keyval/blob/main/docs/helm.md.

image:
  repository: keyval
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Use an odd number. Before you lower it, remove the members: see helm get notes.
replicas: 3

# TLS and authentication. Before you turn them on in a running cluster, run keyval secure.
# They cannot be turned off again.
secure: true
# A secured cluster needs one of these two: the output of keyval token new, or the name of
# a secret that has it under the key "token". Helm stores a joinToken in the release's history.
joinToken: ""
existingSecret: ""
# Additional names for the nodes' certificates, such as a load balancer's.
certHosts: []
clusterDomain: cluster.local

# Each node's volume: allow four times the quota, plus 1 GiB. Kubernetes refuses to change these
# after the installation.
storage:
  size: 10Gi
  # The default is the cluster's default class.
  className: ""

# wal, bolt or pebble. A node that has data keeps its store, and refuses to start with
# another. The default for a new node is wal.
logStore: ""

# The limit on all keys and values of a new cluster. Change that of a running one with
# keyval settings quota_bytes=SIZE.
quota: 256MiB

# All keys are in memory: allow five times the quota, plus 512 MiB. There is no CPU limit,
# because a throttled node loses leadership.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi

# Other variables of the nodes, such as KEYVAL_AUTO_REJOIN: true, or NAME: {valueFrom: ...}.
env: {}
podLabels: {}
podAnnotations: {}
extraVolumes: []
extraVolumeMounts: []

# With OnDelete, an upgrade stops no pod, and a pod gets the new values when you delete it.
updateStrategy: RollingUpdate

# The placement of the nodes.
affinity: {}
priorityClassName: ""
# One node per machine, if there are enough usable machines. values-production.yaml also keeps the
# nodes apart during a drain. The default labelSelector selects the nodes.
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: DoNotSchedule
    nodeTaintsPolicy: Honor
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway

# These three apply to the archive's pods too.
nodeSelector: {}
tolerations: []
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

networkPolicy:
  enabled: true
  # The clients that may connect, besides the pods in this namespace.
  extraClients: []
  # The pods that may read the metrics, if podMonitor is enabled.
  scrapers:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/name: prometheus

# Continuous backup to a bucket.
archive:
  enabled: false
  # A secret with the variables ARCHIVE, RECIPIENT, KEYVAL_TOKEN and the bucket's credentials.
  existingSecret: keyval-archive
  # For a bucket that is reached with a role.
  serviceAccountName: ""
  # How far back the cluster can be restored, such as 30d. The default for a new archive is 7d.
  keep: ""
  # These five are like the nodes', and apply to the archiver and the verification.
  env: {}
  podLabels: {}
  podAnnotations: {}
  extraVolumes: []
  extraVolumeMounts: []
  resources:
    requests:
      cpu: 50m
      memory: 128Mi
    limits:
      memory: 512Mi
  # The verification holds a copy of the data, so it has a node's memory limit.
  verify:
    enabled: true
    schedule: "0 4 * * *"
    # A secret with the archive's private key under the key "key".
    existingSecret: keyval-archive-key

# These two need the Prometheus Operator. Set the labels by which your Prometheus selects them.
podMonitor:
  # Also serves the metrics on port 11001, without a login.
  enabled: false
  labels: {}
prometheusRule:
  # The rules cover every cluster that a Prometheus scrapes, so enable them in one release.
  enabled: false
  labels: {}
