# The image, without a tag: the tag is the chart's version.
image: ringfort
# Where the start script gets its shell from. The image of Ringfort has neither a shell nor libraries, so this /bin/busybox must be
# static: the plain tag `1.36` is not.
shellImage: busybox:1.36-musl
imagePullSecrets: []

nodes:
  # At least `replicas`. Nodes that you add later get no data until you run `ringfort layout apply --use`.
  count: 3
  storage: 100Gi
  resources: {}
  nodeSelector: {}
  tolerations: []
  # Further settings (`ringfort node --help`), such as {name: RINGFORT_OUT_AFTER, value: 30m}.
  env: []
gateways:
  count: 2
  storage: 100Mi
  resources: {}
  nodeSelector: {}
  tolerations: []
  # Further settings (`ringfort gateway --help`), such as {name: RINGFORT_BASE_DOMAIN, value: s3.example.net}.
  env: []

# Fixed at the installation: 1, 3 or 5 copies of each object.
replicas: 3
partitions: 4096
# Empty: the default of the cluster.
storageClass: ""
region: us-east-1

# A secret with `access-key`, `secret-key` and `admin-token` (at least 32 characters). Empty: the chart makes one at the installation
# and keeps it. Tools that only render charts, such as Argo CD, need one of yours.
secret: ""
