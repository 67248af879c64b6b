# docs/operations/kubernetes.md explains these values. values.schema.json refuses those that cannot work.

image:
  repository: pyetcd
  tag: ""  # the chart's version
  pullPolicy: IfNotPresent
  pullSecrets: []  # names of Secrets

fullnameOverride: ""  # the name of the objects, instead of the release's
clusterDomain: cluster.local
# These two cannot change. They let a release take over the StatefulSet of another chart.
peerServiceName: ""  # the headless Service, instead of NAME-peers
selectorLabels: {}  # they add to the pods' selector, or override it

replicas: 3  # the number of members
# A pod stops only when the quorum can spare it. Turn this off to repair a cluster that is down.
protectQuorum: true
# How long a pod may wait for that. By default 30 days, but 30 seconds with one replica or without the protection.
terminationGracePeriodSeconds: null
# The steward runs each member, and asks Kubernetes' API. Without it the StatefulSet is plain, with no token or Role.
steward:
  enabled: true
# A small container that ends a deleted pod once its member has stopped. It makes the containers share their processes.
sweeper:
  enabled: true
  resources: {}  # by default 50m of CPU and 32Mi
# By default a release founds one cluster, and later pods only join it. `new` or `existing` is passed to etcd instead.
initialClusterState: ""
token: pyetcd  # --initial-cluster-token

# More variables for the members, such as ETCD_QUOTA_BACKEND_BYTES: 8589934592. They override the chart's.
environment: {}
environmentFrom: []  # the container's envFrom
extraVolumes: []
extraVolumeMounts: []

# Each Secret has tls.crt, tls.key and ca.crt. Where none is named, cert-manager issues it.
tls:
  client:
    enabled: false
    secret: ""
    requireCertificates: false  # of clients
    jobSecret: ""  # the client certificate of the chart's jobs and stewards; by default they use the members' own
  peer:
    enabled: false
    secret: ""
  certManager:
    issuerRef: {}  # such as {name: my-authority, kind: ClusterIssuer}
    duration: 2160h
    extraNames: []  # more DNS names under which clients reach the cluster

# A new cluster serves no client before it has the user root and authentication. Any other gets them from a job.
auth:
  enabled: false
  secret: ""  # holds root's password
  key: password

# The continuous archive, either in a bucket or on a claim that all members can mount.
archive:
  enabled: false
  bucket: ""  # s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or gs://BUCKET/PREFIX
  claim: ""
  credentialsSecret: ""  # has the cloud's variables, such as AWS_ACCESS_KEY_ID
  keySecret: ""  # its entry `key` encrypts the archive
  retention: 168h

# Snapshots on an existing claim.
backup:
  enabled: false
  schedule: "17 * * * *"
  keep: 24
  claim: ""

# Fills the volume of a new release with one replica.
restore:
  from: ""  # a snapshot's file on `claim`, or the word `archive`
  claim: ""
  flags: []  # for `etcdutl snapshot restore`, such as --to-time=latest

resources:
  requests: {cpu: 250m, memory: 512Mi}
  limits: {memory: 8Gi}  # four times the default quota, which small keys can take

# Fields that replace those in templates/_probes.tpl, such as {periodSeconds: 20}, or {enabled: false}.
startupProbe: {}
livenessProbe: {}
readinessProbe: {}  # cannot be disabled, because rollouts and evictions rely on it

persistence:
  storageClass: ""
  size: 8Gi

affinity: {}  # by default, members prefer different nodes
topologySpreadConstraints: []
podLabels: {}
podAnnotations: {}
# These apply to the jobs too.
nodeSelector: {}
tolerations: []
priorityClassName: ""
serviceAccountName: ""  # by default, the members get an account of their own
openshift: false  # leaves the user and group IDs to OpenShift
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# The Role of templates/steward.yaml. If you may not create Roles, have it created for you.
rbac:
  create: true

# Guards upgrades from Kubernetes 1.37 on. It needs rights beyond the namespace, and has risks that the manual names.
admissionPolicy:
  create: false

# The pods that take backups and enable authentication. A service mesh's sidecar must not keep them running.
jobs:
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 1Gi}
  podLabels: {}
  podAnnotations: {}

service:
  type: ClusterIP
  annotations: {}
  loadBalancerIP: ""
  loadBalancerSourceRanges: []

# Evictions must leave a quorum. With fewer than three members there is no budget, because it would block every drain.
podDisruptionBudget:
  enabled: true
  unhealthyPodEvictionPolicy: AlwaysAllow  # "" before Kubernetes 1.26

# Lets only members reach the peer port. The lists are a NetworkPolicy's `from`, and an empty one admits everybody.
networkPolicy:
  enabled: true
  clientsFrom: []  # such as [{podSelector: {matchLabels: {app: shop}}}]; members and jobs are always admitted
  metricsFrom: []

# For the Prometheus operator. The alert rules need the ServiceMonitor.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
prometheusRule:
  enabled: false
  labels: {}
  without: []  # names of alerts to leave out
