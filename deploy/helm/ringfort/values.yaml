# The image, without a tag. A release on GitHub has it at ghcr.io/OWNER/REPOSITORY.
image: ringfort
# Such as VERSION-minimal. Empty: the chart's version. If you set a tag, change it at each upgrade.
imageTag: ""
# Where the start script gets its shell from. Ringfort's images have no libraries that it can rely on, so this /bin/busybox must be
# static: the plain tag `1.36` is not.
shellImage: busybox:1.36-musl
imagePullSecrets: []
# The user and group of all pods and their files. Choose it at the installation. auto: the cluster assigns them, as OpenShift does.
userId: 10001

# The Service through which clients reach S3.
service:
  # ClusterIP, NodePort or LoadBalancer. Empty: ClusterIP.
  type: ""
  annotations: {}
  # PreferDualStack gives it both an IPv4 and an IPv6 address. Empty: one address.
  ipFamilyPolicy: ""

ingress:
  # The host names of S3, such as [s3.example.net]. Empty: no Ingress. For bucket names in the host, add "*.s3.example.net", and set
  # RINGFORT_BASE_DOMAIN in `gateways.env`.
  hosts: []
  className: ""
  # The controller must neither limit bodies nor change paths, and must speak HTTPS to gateways that have a `tlsSecret`.
  annotations: {}
  # A secret with the certificate that the controller shows for these hosts. Empty: the Ingress asks for no TLS.
  tlsSecret: ""

# For the Prometheus Operator.
serviceMonitor:
  enabled: false
  # Those by which your Prometheus selects monitors, such as {release: prometheus}.
  labels: {}
  # A secret whose `token` is a read-only operator's ACCESS_KEY:SECRET_KEY. Empty: no metrics of buckets and accounts.
  usageSecret: ""
  # Needed with `tlsSecret`, because Prometheus calls pods by their addresses. For example {serverName: s3.example.net}.
  tlsConfig: {}

nodes:
  # At least `replicas`. Nodes that you add later get no data until you run `ringfort layout apply --use`.
  # Before you lower it, drain and remove the last nodes: see "Scale down" in the installation guide.
  count: 3
  # Fixed at the installation: Kubernetes refuses a change. To grow a volume, edit its PersistentVolumeClaim.
  storage: 100Gi
  # A second volume for the index, such as 10Gi of a class of SSDs. Empty: the index stays with the data. Also fixed.
  indexStorage: ""
  indexStorageClass: ""
  # true: a pod waits rather than share a machine with another node. false: it only avoids that.
  # auto: true for a new store, and a running store keeps its rule. With `secret`, tools that only render charts get false.
  onePerMachine: auto
  topologySpreadConstraints: []
  # For every container of the pod.
  resources: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  # Further settings (`ringfort node --help`), such as {name: RINGFORT_OUT_AFTER, value: 30m}.
  env: []
gateways:
  count: 2
  # Fixed at the installation.
  storage: 100Mi
  onePerMachine: false
  topologySpreadConstraints: []
  resources: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  # Further settings (`ringfort gateway --help`), such as {name: RINGFORT_BASE_DOMAIN, value: s3.example.net}.
  env: []

# Fixed at the installation: 1, 3 or 5 copies of each object.
replicas: 3
partitions: 4096
# The erasure code at the installation, such as 2+1 or 4+2. It needs a node for each fragment. Empty: only replicas.
code: ""
# Fixed at the installation. Empty: the default of the cluster.
storageClass: ""
region: us-east-1
# The field of its pod from which a gateway or a new node takes its zone: spec.nodeName, or a label such as metadata.labels['example.net/zone'].
# Replicas are kept in distinct zones, and gateways read from their own.
# Give nodes that have already joined their zones with `ringfort layout apply --zone`.
zoneFrom: ""
# A secret with `tls.crt` and `tls.key`. Gateways then serve only HTTPS, on the S3 port and the admin port.
tlsSecret: ""

# A secret with `access-key`, `secret-key` and `admin-token` (at least 32 characters). Empty: the chart makes one at the installation
# and keeps it. Tools that only render charts, such as Argo CD, need one of yours.
secret: ""

# Buckets, users and more, which every gateway creates or updates when it starts: the text of a file for `ringfort apply`. Write it
# after `setup: |`, or use --set-file. It is not a map, because Helm would turn a secret such as 0123 into another number.
setup: ""
# A secret whose keys become files in the gateways' /secrets, for `secret: {file: /secrets/KEY}` in `setup`. Settings in
# `gateways.env` can name them too, such as RINGFORT_LDAP_BIND_PASSWORD_FILE and RINGFORT_LDAP_CA_FILE.
setupSecret: ""

# Lets this cluster's service accounts assume roles, with tokens for this audience, such as ringfort. Gateways then get a token of their
# own, with which they read the cluster's keys. Empty: they get none.
serviceAccountAudience: ""

# A new name, such as today's date, stops all pods and runs `ringfort cluster restore` on each node's volume. Empty: the store runs.
# See "Restore under systemd or Kubernetes" in the guide.
restore: ""
# Further flags for that command, such as [--pin, none].
restoreFlags: []
