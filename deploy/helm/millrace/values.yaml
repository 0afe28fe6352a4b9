# docs/how-to/kubernetes.md explains the chart. values.schema.json refuses names that are not listed here.

# The number of nodes. Three survive the loss of one.
replicaCount: 3
# Removing nodes takes a decommission first. So the chart refuses a lower replicaCount for a running
# release unless scaleInTo has the same number.
scaleInTo: 0
# RollingUpdate replaces the pods from the highest number down, without a look at the lower ones. So the chart
# refuses it while a pod is not ready and a higher one is. With OnDelete, only the pods that you delete are replaced.
updateStrategy: RollingUpdate
# With true, a pod that you delete comes back without a server, for `millrace recover`, `doctor --data` and `dump`.
# It needs updateStrategy=OnDelete.
offline: false

# These two shape the cluster only when it is founded. Later, use `millrace shard split` and
# `millrace cluster set replicas`. A replicationFactor of 3 or more also adds the preStop hook.
# A change of either value restarts the pods.
shards: 3
replicationFactor: 3

image:
  repository: millrace
  tag: ""     # empty: the chart's appVersion
  digest: ""  # sha256:…; replaces the tag
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The memory budget of a node, in MiB or GiB. It may be two thirds of resources.limits.memory at most.
memory: 1GiB
resources:
  requests:
    cpu: 500m
    memory: 1536Mi
  limits:
    memory: 1536Mi

# Kubernetes cannot change these in a StatefulSet that exists.
persistence:
  size: 20Gi
  storageClass: ""  # empty: the default class

auth:
  # A Secret of your own with the keys password, cluster-secret and metrics-token. Without one, the chart
  # makes random values and keeps them. Tools that use `helm template`, such as Argo CD, need this value.
  existingSecret: ""
  # A Secret whose key users.acl is an ACL file of Redis. Each installation and upgrade loads these users, and deletes all others but default.
  usersSecret: ""

backup:
  # When to take backups, such as "0 3 * * *", in UTC. Empty: never. It needs an image of 1.1 or later.
  schedule: ""
  # s3://BUCKET/PREFIX, or /backups/NAME on existingClaim. The first backup creates it. Each cluster needs its own.
  repository: ""
  # Public keys of age that encrypt the data. They count only when the repository is created.
  recipients: []
  # The MiB that a backup reads in a second.
  rate: 64
  # Leave the cold entries of tiered storage out, so that they are lost with its bucket.
  withoutCold: false
  # After each backup, all are deleted but the newest keepLast, and the last one of each of keepDaily days.
  keepLast: 3
  keepDaily: 7
  # A backup that takes longer is ended, so that the next one can start.
  timeoutHours: 12
  # With monitoring.prometheusRule, MillraceBackupMissing fires when the last backup is older.
  alertAfterHours: 26
  # The remaining values apply to a restore too.
  # A Secret whose keys become variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  existingSecret: ""
  # A PersistentVolumeClaim to mount at /backups.
  existingClaim: ""
  resources:
    requests:
      cpu: 100m
      memory: 256Mi

restore:
  # A repository, for a new release. While it is set, no node runs, and a job fills the volume of the first one.
  # Under Argo CD, the nodes start as soon as the job has succeeded.
  from: ""
  # The ID of a backup, a time or an age.
  at: latest
  # For an encrypted repository: a Secret whose key identity has the private key of age.
  identitySecret: ""
  # Further flags of `millrace backup restore`. The job also gets extraEnv and extraVolumes, which --tier may need.
  extraArgs: []

tls:
  enabled: false
  # false keeps port 6379 open and accepts nodes without certificates, while a running cluster moves to TLS.
  required: true
  # Whether clients must show a certificate: "no", "optional" or "yes".
  authClients: "no"
  # A Secret with tls.crt, tls.key and ca.crt. Set this or certManager.issuerRef.name.
  existingSecret: ""
  certManager:
    issuerRef:
      name: ""
      kind: Issuer
      group: cert-manager.io
    duration: 2160h
    renewBefore: 720h

# Further names of the client Service, for the certificate and for the console.
extraHosts: []
# The DNS domain of the Kubernetes cluster. A node does not start with a wrong one.
clusterDomain: cluster.local

# Further flags of `millrace server`, without the dashes: {log-level: debug, metrics-streams: ["orders:*"]}.
# auto-replace is on unless you set it to false.
settings: {}

service:
  type: ClusterIP
  # NodePort and LoadBalancer need tls.enabled and tls.required, unless this is true. Without TLS, the network sees the
  # password, the entries and the console.
  allowPlaintext: false
  annotations: {}

# The places of the nodes. The replicas of each shard are spread over them. settings.locality overrules both values.
locality:
  # Whether a node takes the region and the zone of its machine from the labels of its pod. Kubernetes 1.35 and later
  # put them there, so auto means true from that version on.
  fromLabels: auto
  # For older versions: the place of each pod, by its number, such as [zone=a, zone=b, zone=c]. It overrules the labels.
  pods: []

# required: no two pods share a machine. preferred: they may if there are too few machines.
antiAffinity: required
nodeAffinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
# A ServiceAccount of your own, such as one whose role may use the bucket of tiered storage. Empty: the namespace's default.
serviceAccountName: ""

podDisruptionBudget:
  enabled: true

networkPolicy:
  enabled: false
  # The pods that may reach the client ports, and the HTTP port with metrics and console. Each item is a
  # NetworkPolicyPeer. The default admits the release's namespace, and an empty list admits nobody.
  clientsFrom:
    - podSelector: {}
  httpFrom:
    - podSelector: {}

monitoring:
  # These two need the Prometheus Operator. Give them the labels that your Prometheus selects.
  serviceMonitor:
    enabled: false
    labels: {}
    interval: 15s
  prometheusRule:
    enabled: false
    labels: {}
    # The address of your copy of the repository, for the links of alerts. Without it, they open during kubectl port-forward.
    runbookBase: ""
  # A ConfigMap for the sidecar of Grafana. The dashboards show all clusters, so one release is enough.
  dashboards:
    enabled: false
    labels:
      grafana_dashboard: "1"
    annotations: {}

# A stop takes 54 s at most: 35 for the preStop hook and 19 after SIGTERM.
terminationGracePeriodSeconds: 60
# The time that a node may take to open its data.
startupTimeoutSeconds: 600

# These five apply to the nodes and to the backup job. A restore gets the last three.
podLabels: {}
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# OpenShift chooses the IDs itself: set runAsUser, runAsGroup and fsGroup to null there.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

fullnameOverride: ""
