kms_keys: [photos]
targets:
  orders:
    url: http://127.0.0.1:9/hook/path-secret
    token: token-secret
    signing_secret: whsec_c2lnbmluZy1zZWNyZXQtc2lnbmluZy1zZWNyZXQtMTI=
    format: minio
    skip_test: true
    all_accounts: true
policies:
  read:
    description: "Reads: everything # really"
    path: /team/
    tags: {env: prod}
    document: {file: read.json}
groups:
  readers:
    policies: [read, AmazonS3ReadOnlyAccess]
    links: ['ldap:cn=Müller\, Jo #1,dc=example', "oidc:/team: a"]
users:
  no:
    path: /people/
    tags: {"0123": 1e3}
    groups: [readers]
    inline_policies:
      deny:
        Version: 2012-10-17
        Statement:
          - {Effect: Deny, Action: "s3:*", Resource: "*", Condition: {Bool: {"aws:SecureTransport": false}}}
    keys:
      0123:
        secret: 00001234
        expires: 2099-01-31
        rate_limit: {requests: 10, bytes: 1MiB, shared_with: root-key}
roles:
  first:
    description: trusts a later role
    max_session_s: 7200
    policies: read
    rate_limit: {requests: 10, bytes: 1MiB, shared_with: root-key}
    trust:
      Statement: {Effect: Allow, Action: "sts:AssumeRole", Principal: {AWS: "arn:aws:iam::root:role/second"}}
  second:
    trust:
      Statement: {Effect: Allow, Action: "sts:AssumeRole", Principal: {AWS: "arn:aws:iam::root:role/first"}}
keys:
  root-key:
    secret: {env: SECRET}
    role: admin
    rate_limit: {requests: 10, bytes: 1MiB}
buckets:
  plain:
  photos:
    shards: 2
    public_access_block: {BlockPublicPolicy: true}
    encryption: aws:kms:photos
    object_lock: {mode: governance, days: 30}
    policy: |
      {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:GetObject",
        "Principal": {"AWS": "arn:aws:iam::root:user/no"}, "Resource": "arn:aws:s3:::photos/*"}]}
    ownership: ObjectWriter
    acl:
      - {Grantee: {ID: acme}, Permission: READ}
    quota: {bytes: 10GB, objects: 1000}
    rate_limit: {requests: 100}
    compression: encrypted-too
    tags: {team: media}
    cors:
      - {AllowedMethods: [GET, PUT], AllowedOrigins: ["*"], MaxAgeSeconds: 60}
    website:
      IndexDocument: {Suffix: index.html}
      RoutingRules:
        - {Condition: {KeyPrefixEquals: old/}, Redirect: {ReplaceKeyPrefixWith: ""}}
    feed: {enabled: true, retention_s: 600}
    notifications:
      - QueueArn: arn:aws:sqs:::orders
        Events: ["s3:ObjectCreated:*"]
        Filter: {Key: {FilterRules: [{Name: suffix, Value: .jpg}]}}
    lifecycle:
      TransitionDefaultMinimumObjectSize: varies_by_storage_class
      Rules:
        - {Status: Enabled, Filter: {}, AbortIncompleteMultipartUpload: {DaysAfterInitiation: 7}}
        - {Status: Enabled, Filter: {Tag: {Key: a, Value: b}}, Expiration: {Date: 2099-01-01}}
        - ID: cold
          Status: Enabled
          Filter: {And: {Prefix: " raw/", Tags: [{Key: a, Value: b}]}}
          Transitions: [{Days: 30, StorageClass: GLACIER}]
    snapshot_schedule: {every_s: 3600, keep: 24}
    switched_off: [acceleration, mfa_delete]
accounts:
  acme:
    quota: {bytes: 1TiB}
    keys:
      acme-key:
        secret: "with \"quotes\" and ünïcode"
        role: read-only
        name: backup
        buckets: [photos]
        active: no
        policy: {file: read.json}
    buckets:
      site: {policy: download, versioning: suspended}
