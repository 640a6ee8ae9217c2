# Alerts for Prometheus. The jobs must be called `ringfort` and `ringfort-usage`, as in prometheus.yaml. `ringfort doctor` says more
# about each and what to do.
groups:
  - name: ringfort
    rules:
      - alert: RingfortProcessDown
        expr: up{job="ringfort"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: Clients are served as long as a majority of the replicas is up. Start the process again.

      - alert: RingfortNotMonitored
        expr: absent(up{job="ringfort"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus finds no Ringfort process
          description: No other alert can fire. Check that the processes exist, and the targets of the job `ringfort`.

      - alert: RingfortProblem
        expr: max by (code) (ringfort_health_problems{job="ringfort"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The health report has the problem {{ $labels.code }}"
          description: "`ringfort doctor` says what happened, what is at risk, and what to run."

      - alert: RingfortDataUnreadable
        expr: max by (kind) (ringfort_health_claims{job="ringfort", kind=~"readable|keys|tier", state="broken"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Objects cannot be read: the claim {{ $labels.kind }} is broken"
          description: Bodies, an encryption key or a tier are missing. `ringfort doctor` says what brings them back.

      - alert: RingfortHealthUnknown
        expr: min(ringfort_health_state{job="ringfort", state="unknown"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: No process has a recent health report
          description: The alerts that rest on it cannot fire. Run `ringfort doctor`, and scrape at least every two minutes.

      - alert: RingfortUnavailable
        expr: max(ringfort_partitions{job="ringfort", state="without_quorum"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no majority of their replicas"
          description: Requests for their objects get 503. Bring back the missing nodes or disks.

      - alert: RingfortRequestsFail
        expr: |
          (sum(rate(ringfort_s3_requests_total{job="ringfort", operation!="Health", status=~"500|503"}[5m]))
            - (sum(rate(ringfort_rate_limited_total{job="ringfort", effect="refused"}[5m])) or vector(0)))
            / sum(rate(ringfort_s3_requests_total{job="ringfort", operation!="Health"}[5m])) > 0.01
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests fail"
          description: There is no quorum, disks are full, or a gateway is overloaded. Requests over a rate limit do not count.

      - alert: RingfortReplicasMissing
        expr: max(ringfort_replication_short_partitions{job="ringfort"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions lack replicas"
          description: Another failure may make objects unavailable. If a node stays down, its replicas are rebuilt elsewhere.

      - alert: RingfortDiskClosed
        expr: ringfort_disk_writes_closed{job="ringfort"} == 1
        labels: {severity: critical}
        annotations:
          summary: "Disk {{ $labels.disk }} of {{ $labels.instance }} takes no writes"
          description: A write or fsync has failed, or the index is damaged. The log of the node has the reason.

      - alert: RingfortDiskAlmostFull
        expr: (ringfort_disk_free_bytes{job="ringfort"} + ringfort_disk_garbage_bytes{job="ringfort"}) / ringfort_disk_total_bytes{job="ringfort"} < 0.15
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Disk {{ $labels.disk }} of {{ $labels.instance }} has {{ $value | humanizePercentage }} free"
          description: Add disks or delete objects before it refuses new ones.

      - alert: RingfortDiskFull
        expr: ringfort_disk_full{job="ringfort"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Disk {{ $labels.disk }} of {{ $labels.instance }} is full"
          description: It takes no new objects. Delete objects, or add disks.

      - alert: RingfortDiskSlow
        expr: max(ringfort_slow_disks{job="ringfort"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} disks have slow fsyncs"
          description: "`ringfort doctor` names them. A disk that stays slow should be replaced."

      - alert: RingfortDamageFound
        expr: sum by (instance, disk) (increase(ringfort_scrub_found_total{job="ringfort"}[1d])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Disk {{ $labels.disk }} of {{ $labels.instance }} returned damaged data"
          description: It is repaired from the other replicas. Replace the disk if that happens again.

      - alert: RingfortDamageRemains
        expr: ringfort_scrub_unmended{job="ringfort"} > 0
        labels: {severity: critical}
        annotations:
          summary: "Damage on disk {{ $labels.disk }} of {{ $labels.instance }} could not be repaired"
          description: No other replica has the data, or the node must restart to rebuild its index. `ringfort doctor` says which.

      - alert: RingfortFragmentsLost
        expr: increase(ringfort_rebuild_unrecoverable_total{job="ringfort"}[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} finds too few fragments to rebuild some chunks"
          description: Bring back the nodes that are out. `ringfort verify --objects` names the objects that cannot be read.

      - alert: RingfortReplicationBehind
        expr: max(ringfort_bucket_replication_lag_seconds{job="ringfort"}) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The copy of a bucket is {{ $value | humanizeDuration }} behind"
          description: "`ringfort replication show` names it. Check the remote, and its bandwidth limit."

      - alert: RingfortReplicationFails
        expr: max(ringfort_bucket_replication_stalled_links{job="ringfort"} + ringfort_bucket_replication_parked_keys{job="ringfort"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The replication of a bucket or of some keys is failing or paused
          description: "`ringfort replication show` says why."

      - alert: RingfortGarbageWaits
        expr: max(ringfort_gc_partitions_waiting{job="ringfort"}) > 0
        for: 2d
        labels: {severity: warning}
        annotations:
          summary: "Garbage collection is blocked in {{ $value }} partitions"
          description: A disk is unavailable or behind, and deleted rows pile up.

      - alert: RingfortEventsBehind
        expr: max by (subscription) (ringfort_feed_lag_seconds{job="ringfort", subscription=~"notify/.*"}) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Events for {{ $labels.subscription }} are {{ $value | humanizeDuration }} behind"
          description: The target is down or too slow. `ringfort target list` says why.

      - alert: RingfortEventsFail
        expr: sum by (subscription) (rate(ringfort_feed_failed_deliveries_total{job="ringfort", subscription=~"notify/.*"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Deliveries for {{ $labels.subscription }} keep failing"
          description: They are repeated. `ringfort target test` says why they fail.

      - alert: RingfortEventsMissed
        expr: sum by (subscription) (increase(ringfort_feed_gaps_total{job="ringfort", subscription=~"notify/.*"}[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.subscription }} may have missed events"
          description: They expired before they were delivered, or the cluster was recovered. `ringfort target list --json` names the buckets.

      - alert: RingfortTierFails
        expr: sum by (tier) (rate(ringfort_tier_errors_total{job="ringfort"}[10m])) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "Calls to the tier {{ $labels.tier }} keep failing"
          description: Its objects may be unreadable. `ringfort tier test` says why.

      - alert: RingfortTierBehind
        expr: max by (tier, action) (ringfort_tier_waiting{job="ringfort"}) > 0
        for: 12h
        labels: {severity: warning}
        annotations:
          summary: "Versions have been waiting to {{ $labels.action }} for half a day in the tier {{ $labels.tier }}"
          description: The other store is down or too slow. `ringfort tier show` has the backlog.

      - alert: RingfortQuotaAlmostFull
        expr: |
          max by (account, bucket) (
            ringfort_bucket_bytes{job="ringfort-usage"} / ringfort_bucket_quota_bytes{job="ringfort-usage"} >= 0.9
            or ringfort_bucket_objects{job="ringfort-usage"} / ringfort_bucket_quota_objects{job="ringfort-usage"} >= 0.9
            or ringfort_account_bytes{job="ringfort-usage"} / ringfort_account_quota_bytes{job="ringfort-usage"} >= 0.9
            or ringfort_account_objects{job="ringfort-usage"} / ringfort_account_quota_objects{job="ringfort-usage"} >= 0.9
          )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            The {{ with $labels.bucket }}bucket {{ . }} of the {{ end }}account {{ $labels.account }} has used
            {{ $value | humanizePercentage }} of its quota
          description: Raise the quota, or delete objects. `ringfort du` shows what takes the space.

      - alert: RingfortQuotaRefuses
        expr: sum by (of) (increase(ringfort_quota_exceeded_total{job="ringfort"}[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: "Writes have failed because of their {{ $labels.of }}'s quota"
          description: "`ringfort doctor` names it. Raise the quota, or delete objects."

      # RingfortProblem warns a week earlier, with the code `key-expiring`.
      - alert: RingfortKeyExpired
        expr: max(ringfort_health_problems{job="ringfort", code="key-expired"}) > 0
        labels: {severity: critical}
        annotations:
          summary: A client is refused, because its access key has expired
          description: "`ringfort doctor` names the key."

      - alert: RingfortUsageUnknown
        expr: up{job="ringfort-usage"} == 0 and on (instance) up{job="ringfort"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not report the metrics of buckets and accounts"
          description: Check the credential of the job `ringfort-usage`, and that the cluster has a quorum.

      - alert: RingfortCertificateExpires
        expr: ringfort_tls_certificate_ends_seconds{job="ringfort"} - time() < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.certificate }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: Replace the file. It is read again without a restart.
