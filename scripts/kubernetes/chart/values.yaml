# The shape. `helm upgrade` with other numbers moves slots and replicas.
# Automatic failover needs replicas, and at least three pods.
shards: 3
replicasPerShard: 1

# Replies wait until the shard's in-sync replicas have the write, so a failover loses none. false: asynchronous replication.
confirmWrites: true

# Users, functions and options that are set at one node hold on all, outlast restarts, and return with a restore.
# true, false, or auto: off until a restore from another cluster brings users or options, or CONFIG SET switches it on.
sharedState: auto

auditLog:
  # Each server writes a line of JSON to its standard output for each login, refusal and administrative change.
  enabled: false
  # The kinds of events, such as [failed-login, refusal, user]. Empty: all.
  events: []

forwarding:
  # Adds the Service NAME-forwarding for clients without cluster support: each pod forwards commands to the owners of their keys.
  # Set `unshardedDatabases: [1]` with it, and point applications at database 1: many hide the CROSSSLOT of a sharded one.
  enabled: false
  # ClusterIP, NodePort or LoadBalancer. Clients from outside also need an `ipBlock` in networkPolicy.clients.
  serviceType: ClusterIP
  serviceAnnotations: {}
  # 0: Kubernetes chooses it.
  nodePort: 0
  loadBalancerSourceRanges: []

externalAccess:
  # Adds a Service POD-external for each pod, for cluster clients outside Kubernetes. Clients inside keep the pods' own addresses.
  enabled: false
  # LoadBalancer or NodePort.
  type: LoadBalancer
  # Clients are sent to POD.DOMAIN, which the certificate covers and external-dns publishes. Empty: to the address of the pod's
  # load balancer or machine.
  domain: ""
  # The node port of the first pod; the others count up. 0: Kubernetes chooses them.
  firstNodePort: 0
  # `{pod}` in a value stands for the pod's name.
  annotations: {}
  labels: {}
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  externalTrafficPolicy: ""

# For the Service NAME-client.
service:
  annotations: {}
  labels: {}

# Databases that each stay on one shard, such as [1, 2] for job queues. With any, the cluster has at least 16 databases.
# Set it when you install: a later change needs all pods to restart together (docs/guides/unsharded-databases.md).
unshardedDatabases: []

image:
  # Built from scripts/container/Containerfile. `localhost/` is never pulled from a public registry: load the image into the
  # nodes, or name your own registry.
  repository: localhost/dunlin
  # A tag, or a digest (sha256:...). Empty: the chart's appVersion, so that an upgrade of the chart is one of the servers.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

auth:
  # A Secret with the password, and the key `user-NAME` for each of the users. Empty: the chart generates one, which upgrades,
  # rollbacks and `helm uninstall` leave in place. Tools that only render the chart can't read it, and need a Secret of your own.
  # The pods follow changes of it. While its key `previous-password` exists, that password is valid too.
  existingSecret: ""
  # The password's key in the Secret.
  passwordKey: password
  # ACL users beside `default`, with their rules but without passwords. Example: {reader: "~news:* +@read +@connection"}
  users: {}
  # Authenticates the cluster bus, by the Secret's key `cluster-secret` or else by a hash of the password. true, false, or auto:
  # on, unless Helm finds the release running without it.
  clusterSecret: auto

tls:
  # Encrypts clients, replication and the cluster bus. In a running cluster, change it in the upgrade that ends a transition.
  enabled: false
  # The first of two upgrades that switch TLS on or off: all ports accept both TLS and plain connections, so that clients can move.
  transition: false
  # A Secret with tls.crt, tls.key and ca.crt. The certificate must be valid for servers and clients.
  existingSecret: ""
  certManager:
    # Instead of that Secret: the issuer of a private CA. Example: {name: my-ca, kind: ClusterIssuer}
    issuerRef: {}
    # Further names and addresses for the certificate.
    dnsNames: []
    ipAddresses: []
  # Clients must show a certificate of the same CA.
  authClients: false

resources:
  # Without a request for memory, Kubernetes requests the limit.
  requests: {cpu: 100m}
  limits: {memory: 1Gi}
# maxmemory as a share of the memory limit. The server keeps its buffers within the rest.
maxmemoryPercent: 75
# Entries of memory-budgets, which limit each application's keys on every pod (docs/reference/memory-budgets.md).
# Example: ["bull:* 20% refuse", "page:* 50% evict", "* 20% refuse"]
memoryBudgets: []

# More lines of dunlin.conf. They win over the chart's own, except for the ports, the folder and the password.
# Options that CONFIG SET can change need no restart. Example: "maxmemory-policy allkeys-lru"
config: ""

persistence:
  # false: a cache without claims or an append-only file. It has backups only with a bucket or backup.existingClaim.
  enabled: true
  size: 10Gi
  # Empty: the cluster's default class.
  storageClass: ""
  # For the claims that are made from now on. As with the two above, a change needs a new StatefulSet, and the chart says how.
  labels: {}
  annotations: {}

backup:
  enabled: true
  schedule: "17 3 * * *"
  # This installation's older backups are deleted, and never those of another. A volume needs room for one more.
  keep: 4
  # Holds writes back for at most so many milliseconds, so that all shards are saved at one moment. 0: no pause.
  pauseMs: 0
  # A claim of your own; with a bucket, a CronJob copies the backups to it.
  # Empty: without a bucket the chart makes one, which is never deleted.
  existingClaim: ""
  size: 10Gi
  storageClass: ""
  # Keeps the backups in an S3-compatible store instead of the chart's claim.
  s3:
    # It must exist. Empty: no bucket.
    bucket: ""
    # The folder in the bucket. Empty: NAMESPACE/NAME.
    path: ""
    # Example: https://s3.eu-central-1.amazonaws.com
    endpoint: ""
    region: ""
    # A Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and optionally AWS_SESSION_TOKEN, and with ca.crt for a private CA.
    # Empty: the Jobs use their workload identity.
    existingSecret: ""
    # More options of rclone. Example: {RCLONE_S3_PROVIDER: AWS, RCLONE_BWLIMIT: 50M}
    env: {}
  # Also records every write in that bucket, so that any moment can be restored (docs/guides/point-in-time.md).
  archive:
    enabled: false
    # How far back a restore can go: a number with s, m, h or d.
    keep: 7d
    # Compresses the archiver's links, also if the nodes lack the option repl-compression.
    compression: false
    # The ephemeral-storage that the archiver requests: a snapshot of every shard, and the writes while these are uploaded.
    scratchSize: 4Gi
    # Empty: jobResources.
    resources: {}
  # The workload identity of the Jobs that use a bucket. With one of these values, existingSecret needs no keys.
  serviceAccount:
    # An account of your own. Empty: the chart makes NAME-backup.
    name: ""
    # Example: {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/backups"}
    annotations: {}
  # Holds one backup on its way to or from the bucket: a pod's volume without its name, such as {ephemeral: ...}. Empty: an emptyDir.
  scratchVolume: {}
  # With a bucket, tools that only render the chart still get the claim, unused, so that Argo CD does not prune one that
  # 0.3.0 has made. Set it to false for a new installation, or after one sync.
  keepClaim: true

# The defaults of the restore Job. One run can have others, without an upgrade (docs/operations/kubernetes.md).
restore:
  # The folder of any installation's backup, such as 20270131T031700Z-shop.dunlin.4815162342108, or `latest`.
  backup: latest
  # Restores a moment of the archive instead: a time such as "2027-01-31T12:00:00Z", or just before an event that the Job `history` lists.
  at: ""
  before: ""
  # Restores only the keys that match this pattern.
  match: ""
  # Restores only the keys of these slots, such as 0-5460 for one lost shard.
  slots: ""
  # Whose latest backup or archive: what follows the time in its name. Empty: this installation's. In a place that is named below, empty means
  # the only installation that has backups there.
  installation: ""
  # Reads from another place than the backups are written to. It has the keys of backup.s3, and those that it lacks come from there.
  # Example: {path: shop}
  s3: {}
  # Reads from this claim instead.
  existingClaim: ""
  # What happens to a key that exists with another value: fail (nothing is written), skip or replace.
  onConflict: fail
  # Only checks the backup and looks for conflicts.
  plan: false
  # Restores the rest of a backup that lacks slots.
  partial: false

# Runs a follower that keeps another cluster as the standby of this one (docs/guides/standby.md).
standby:
  # HOST:PORT of the standby, such as its Service NAME-forwarding. Empty: no follower.
  address: ""
  auth:
    # A Secret in this namespace with the standby's password. Empty: it has none.
    existingSecret: ""
    passwordKey: password
    # Empty: default.
    user: ""
  tls:
    enabled: false
    # A Secret with the standby's ca.crt, and with tls.crt and tls.key if it asks clients for a certificate.
    existingSecret: ""
    # For SNI. Empty: the host of the address.
    serverName: ""
  # The stream that is kept for each shard while the standby is out of reach.
  buffer: 256Mi
  # Compresses the link to the standby, also if its nodes lack the option repl-compression.
  compression: false
  # Leaves the standby's shared users as they are.
  keepUsers: false
  # For a cache: the standby follows a source that has lost data, and does not halt.
  acceptLoss: false
  # Holds a buffer and a snapshot for each shard: a pod's volume without its name. Empty: an emptyDir.
  scratchVolume: {}
  # Empty: those of a server.
  resources: {}

reshape:
  # Slots are balanced after an upgrade if a shard is further than this from its share, unless that would undo a balance by memory.
  thresholdPercent: 2
  # The Job gives up when nothing has progressed for so long. A replica's full synchronisation must fit.
  waitSeconds: 600
  # Applies a change that the checks refuse: the word from the refusal, which holds for that change only, or `always`.
  force: ""

spread:
  # A CronJob moves pods and pairs replicas anew while the loss of one machine would stop the cluster, as after drains.
  enabled: true
  schedule: "*/2 * * * *"
  # `helm test` fails in that state. true, false, or auto: unless there are fewer than three machines, or the shape allows no failover.
  required: auto

podDisruptionBudget:
  enabled: true
  # Pods of each shard that may be evicted at a time. One always stays.
  maxUnavailable: 1

networkPolicy:
  enabled: true
  # NetworkPolicy peers that may reach the client port. The default is every pod in the Kubernetes cluster.
  clients:
    - namespaceSelector: {}
  # The same for /metrics, which has no password. The default is this namespace and `monitoring`.
  metrics:
    - podSelector: {}
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}
  # The peers of externalAccess. Empty: all. A pod sees a client's address only with externalTrafficPolicy Local.
  externalClients: []
  # For a namespace that denies all: pods and Jobs may reach the servers, and the ports of DNS, the Kubernetes API and the bucket.
  egress: false
  extraEgress: []
  # More rules for the servers' pods, such as for the port of a sidecar.
  extraIngress: []

monitoring:
  # true, false, or auto: if the Prometheus operator's resources are installed.
  serviceMonitor: auto
  rules: auto
  # Labels by which your Prometheus selects the two.
  labels: {}
  interval: 30s

# Each pod reads its zone from the service's EndpointSlices. false: replicas are paired by machine only.
zoneLookup: true
rbac:
  # Roles for the release's own pods and StatefulSet. true, false, or auto: as zoneLookup. Without them there are no zones, no
  # `spread`, one disruption budget for all shards, and no guard against a StatefulSet that shrinks without the hooks.
  create: auto
serviceAccount:
  annotations: {}

clusterDomain: cluster.local
# Empty: the release's name, followed by -dunlin unless it contains that word, in at most 36 characters.
# A parent chart that has this one under several aliases must set it for each. Choose it at the installation: it names the volumes.
fullnameOverride: ""
# If the StatefulSet shrinks without the hooks, a pod has about two thirds of this time to give its slots away.
terminationGracePeriodSeconds: 120
priorityClassName: ""
# For all resources and pods, except the claims of `persistence`.
commonAnnotations: {}
commonLabels: {}
podAnnotations: {}
podLabels: {}
# The pods of Jobs get the two above, and these on top. Example: {sidecar.istio.io/inject: "false"}
jobAnnotations: {}
jobLabels: {}
nodeSelector: {}
tolerations: []
# The servers prefer different machines, unless this has a podAntiAffinity of its own. Its nodeAffinity holds for all pods, Jobs too.
affinity: {}
# Empty: the servers prefer different zones.
topologySpreadConstraints: []

# Additions to the servers' pods, as Kubernetes writes them. `sidecars`, `initContainers` and `extraEnvVars` are accepted, too.
extraContainers: []
extraInitContainers: []
extraVolumes: []
# For the server's container.
extraVolumeMounts: []
extraEnv: []
extraEnvFrom: []
# The names of a ConfigMap and a Secret with more variables.
extraEnvVarsCM: ""
extraEnvVarsSecret: ""

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# For the container beside each server that applies the Secret and options. Empty: 64Mi, and a limit of CPU only if the server has one.
accessResources: {}
# For the Jobs that check, reshape, back up, restore and test.
jobResources:
  requests: {cpu: 10m, memory: 64Mi}
  limits: {memory: 1Gi}
