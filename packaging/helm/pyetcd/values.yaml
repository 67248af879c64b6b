image:
  repository: pyetcd
  tag: ""  # the chart's version
  pullPolicy: IfNotPresent

# How many members. Those that come later than the first `initialSize` join as learners and are promoted.
replicas: 3
# How many begin the cluster together. Never changed afterwards.
initialSize: 3
clusterDomain: cluster.local
token: pyetcd

# More variables of etcd, as ETCD_QUOTA_BACKEND_BYTES: "8589934592".
environment: {}

resources:
  requests: {cpu: 250m, memory: 512Mi}
  limits: {memory: 2Gi}

persistence:
  storageClass: ""
  size: 8Gi

podDisruptionBudget:
  enabled: true

# Snapshots by etcdctl, each proved by etcdutl before it takes its name. The claim has to exist.
backup:
  enabled: false
  schedule: "17 * * * *"
  keep: 24
  claim: ""

serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
