# The name of the StatefulSet and the client Service, and the prefix of all other names, is the
# release's name. With nameOverride it is RELEASE-NAMEOVERRIDE, unless the release's name contains
# nameOverride. fullnameOverride replaces it entirely. The name cannot change after the installation.
nameOverride: ""
fullnameOverride: ""

# A parent chart can set "enabled" as the condition of its dependency.

# Number of members. Changing it adds or removes members, which requires clientSecret or auth.enabled.
replicas: 3

# With autopilot, a member that has lost its volume rejoins automatically. true, false or auto.
# auto enables it when Helm creates the cluster with an image whose tag is a version, and
# keeps the release's setting in an upgrade. With "helm template" and Argo CD, auto means false.
autopilot: auto

# RollingUpdate restarts the pods one at a time, and is rejected if that would lose the
# quorum. With OnDelete a pod gets new settings only when you delete it.
updateStrategy: RollingUpdate

image:
  repository: localhost/conclave
  tag: "" # the chart's appVersion
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Your own Secret with the key cluster.secret. If this is empty, the chart uses the Secret with the
# StatefulSet's name, and "helm install" generates it if it does not exist. With "helm template"
# and Argo CD, create it yourself:
#   conclave cluster-secret new --out cluster.secret
#   kubectl create secret generic conclave --from-file=cluster.secret
clusterSecret: ""

# A Secret with the key client.pem, an administrator's certificate for the chart's Jobs, which scale
# the cluster and save snapshots: see docs/kubernetes.md. Not for applications, and not used with auth.enabled.
clientSecret: ""

# Lets login rules accept this Kubernetes cluster's service account tokens: see docs/login.md. Members
# get a token of their own account, to fetch https://kubernetes.default.svc/openid/v1/jwks.
serviceAccountLogin: false

# Password mode, for applications that have only a URL, a user and a password: see docs/kubernetes-passwords.md.
auth:
  # Starts a new cluster with passwords for root and the user below, and admits clients without a
  # certificate. Otherwise it has authentication too, but its only user is root, who needs a certificate.
  enabled: false
  # The application's user, which can read and write the keys with this prefix (empty: all keys).
  # The user root can do everything, and logs in with root-password.
  user: app
  prefix: ""
  # With auto, the default, a change of user or prefix revokes only the permissions that the chart
  # granted before. false keeps those. true also deletes all users, roles and permissions that the
  # chart did not create, at every upgrade.
  # prune: auto
  # Your own Secret with the keys password and root-password, of at most 72 bytes and without line
  # endings. If this is empty, "helm install" generates NAME-passwords.
  passwordSecret: ""
  # Your own Secret with the keys tls.crt, tls.key and ca.crt, as cert-manager writes it. The
  # certificate needs the names that docs/reference/chart.md lists. If this is empty,
  # "helm install" generates NAME-server-cert.
  tlsSecret: ""
  # Serves clients over HTTP: passwords and data cross the network unencrypted. Peers keep mutual TLS.
  plaintext: false

# The domain of the Kubernetes cluster.
clusterDomain: cluster.local

# Additional host names and IP addresses for the server certificates, besides those of the Services.
certHosts: []

# Additional server flags, such as --quota-backend-bytes=8589934592.
# These two enable the audit log (see docs/audit.md), and keep up to 10 old files of 100 MiB, for
# 90 days. That takes up to 1.1 GiB of each member's volume, and is deleted with the volume:
#   - --audit-log=/var/lib/conclave/audit.log
#   - '--audit-rotation-config-json={"maxsize": 100, "maxbackups": 10, "maxage": 90}'
extraArgs: []

# Additional variables, volumes and mounts for the members, as in a pod's specification. The
# chart's Jobs do not get them: they connect only to the members. A mount at /tmp replaces the
# chart's emptyDir.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# A change does not reach existing volumes: see "Grow the volumes" in docs/kubernetes.md.
storage:
  size: 10Gi
  className: "" # the default class

# resources, podAnnotations and podLabels apply to the members.
resources:
  requests:
    cpu: 250m
    memory: 512Mi

podAnnotations: {}
podLabels: {}

# The same for the chart's Jobs and CronJobs: for example, resources in a namespace with a
# ResourceQuota, or an annotation that turns off a sidecar.
jobs:
  resources: {} # if empty, a request of 100m CPU, so that a Job does not time out on a busy node
  podAnnotations: {}
  podLabels: {}

# Labels for all objects and pods, except the members' volume claims.
commonLabels: {}

# preferred spreads the members over nodes and zones if it can. required also gives each member its
# own node, and leaves a pod Pending if there is none: see "Place the members" in docs/kubernetes.md.
spread: preferred
# The members' affinity, in addition to spread. The Jobs get only nodeAffinity.
affinity: {}
# Replace the chart's preference for separate nodes and zones. labelSelector defaults to the members.
topologySpreadConstraints: []

# These apply to all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""

# All pods run as user and group 65532 and meet the "restricted" Pod Security Standard. A field
# that you set here replaces the chart's field of the same name; the other fields stay.
podSecurityContext: {}
securityContext: {} # of the containers
# Omits runAsUser, runAsGroup and fsGroup, for a platform that assigns them, such as OpenShift.
platformAssignsUser: false

serviceAccount:
  # Creates an account for the members. The Jobs then use the namespace's default account.
  create: false
  # The name of the new account (default: the StatefulSet's name). Without create, an existing
  # account for all pods.
  name: ""
  # For the new account, such as eks.amazonaws.com/role-arn.
  annotations: {}

# The Service for clients.
service:
  # ClusterIP, NodePort or LoadBalancer. Add the name that outside clients use to certHosts.
  type: ClusterIP
  annotations: {}

# Objects for the Prometheus Operator, whose CRDs must be installed: see docs/monitoring.md.
monitoring:
  podMonitor: false
  # A PrometheusRule with conclave's alerts. It covers all clusters that a Prometheus scrapes, so
  # enable it in only one release.
  rules: false
  # Labels by which your Prometheus selects both, such as release: kube-prometheus-stack.
  labels: {}

networkPolicy:
  enabled: true
  # Sources allowed to connect to the client port, as in a NetworkPolicy's "from". Empty allows all.
  clients: []
  # Sources allowed to scrape metrics, which have no other protection.
  monitoring:
    - namespaceSelector: {}

backup:
  # Destination of the members' automatic hourly backups (--backup-to):
  #   s3://bucket/prefix?endpoint=https://minio.example.com:9000
  to: ""
  # Also ship every change to that destination (--backup-continuous).
  continuous: false
  # A Secret with the key credentials: an S3 credentials file in AWS format.
  credentialsSecret: ""
  # static uses credentialsSecret, or variables of extraEnv. web-identity, container and
  # instance get temporary credentials from the cloud instead: see docs/kubernetes-backup.md.
  credentialsSource: static
  # Alternatively, CronJobs save snapshots to a volume.
  # Each schedule keeps its newest file on the volume, NAME.db, and a lost cluster's last one:
  #   hourly: "5 * * * *"
  #   daily: "15 3 * * *"
  #   weekly: "25 3 * * 0"
  schedules: {}
  # A Secret with the client.pem of a user who can only save snapshots: see
  # docs/kubernetes-backup.md. Defaults to the clientSecret above, or with auth.enabled to root's password.
  clientSecret: ""
  # An existing PersistentVolumeClaim. If empty, the chart creates one, and keeps it when
  # it is uninstalled.
  claim: ""
  size: 10Gi
  className: ""

restore:
  # Backups to restore if the volumes of all members are empty (--restore-from), with the
  # credentials of backup. It can stay set: see docs/kubernetes-backup.md.
  from: ""
  # A PersistentVolumeClaim with backups, such as that of backup.schedules. While "from" is set,
  # all members mount it read-only at /backup.
  claim: ""
  # --restore-to, --restore-incarnation and --restore-cas. Clear them after the restore.
  to: ""
  incarnation: ""
  cas: ""
  # Restore a copy, as for a drill (--restore-copy). It must not back up to the original's location.
  copy: false
  # A Secret with the key backup.key, for encrypted backups. Delete it after the restore.
  keySecret: ""
