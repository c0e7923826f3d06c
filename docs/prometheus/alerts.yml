# Alerts for pstorage, for rule_files of Prometheus (docs/reference/metrics.md). Each cluster is one job, whose name begins with "pstorage".
# "runbook" is a section of docs/troubleshooting/recovery.md. What the leader reports is taken "by (job)", so that a change of leader starts no alert anew.
groups:
  - name: pstorage-state
    rules:
      - alert: PstorageNoLeader
        expr: count by (job) (up{job=~"pstorage.*"}) unless on (job) pstorage_mds_leader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no metadata server leads, or Prometheus cannot reach it"
          runbook: recovery.md#most-metadata-servers-are-gone

      - alert: PstorageFailure
        expr: max by (job, condition) (pstorage_mds_conditions{severity="failure"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: data cannot be read, or the cluster does not repair itself ({{ $labels.condition }})"
          runbook: recovery.md#reading-stat

      - alert: PstorageRequestsWait
        expr: max by (job, condition) (pstorage_mds_conditions{severity="blocked"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: users' requests wait ({{ $labels.condition }})"
          runbook: recovery.md#requests-wait-or-are-slow

      - alert: PstorageDataLost
        expr: sum by (job) (increase(pstorage_mds_scrub_lost_blocks_total[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: blocks were given up, as no good copy of them was left"
          runbook: recovery.md#the-last-copy-is-damaged

      - alert: PstorageCopiesMissing
        expr: max by (job) (pstorage_mds_chunks{health="degraded"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} chunks have fewer copies than wanted"
          runbook: recovery.md#a-server-is-away

      # Every condition that has no alert of its own, also those of later versions.
      - alert: PstorageNeedsAttention
        expr: >-
          max by (job, condition) (pstorage_mds_conditions{severity=~"warning|degraded",
          condition!~"disk-smart|disk-slow|room-scarce|chunks-degraded|chunk-server-down|chunk-server-offline|metadata-server-down|ha-node-silent"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: stat has advice about {{ $labels.condition }}"
          runbook: recovery.md#reading-stat

  - name: pstorage-servers
    rules:
      - alert: PstorageChunkServerDown
        expr: max by (job, cs, host) (pstorage_mds_chunk_server_up) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: chunk server {{ $labels.cs }} on {{ $labels.host }} is not heard of"
          runbook: recovery.md#a-server-is-away

      - alert: PstorageMetadataServerDown
        expr: max by (job, mds) (pstorage_mds_metadata_server_up) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: metadata server {{ $labels.mds }} is not heard of"
          runbook: recovery.md#a-server-is-away

      - alert: PstorageScrapeFails
        expr: up{job=~"pstorage.*"} == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the metrics page at {{ $labels.instance }} does not answer"
          runbook: recovery.md#a-server-is-away

  - name: pstorage-disks
    rules:
      # A new leader needs some seconds to hear of all disks: the range keeps the alert firing meanwhile.
      - alert: PstorageDiskDying
        expr: max by (job, host, disk, serial) (max_over_time(pstorage_disk_smart_state{state=~"warn|failing"}[5m])) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: S.M.A.R.T. warns of {{ $labels.disk }} on {{ $labels.host }}, serial {{ $labels.serial }}"
          runbook: recovery.md#a-disk-is-dying

      - alert: PstorageDiskErrors
        expr: sum by (job, cs) (increase(pstorage_cs_disk_errors_total[1h]) + increase(pstorage_cs_bad_blocks_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the disk of chunk server {{ $labels.cs }} has failed requests, or returned wrong data"
          runbook: recovery.md#a-disk-is-dying

      - alert: PstorageDiskSlow
        expr: max by (job, host, disk) (pstorage_disk_slow) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.disk }} on {{ $labels.host }} is much slower than equal disks"
          runbook: recovery.md#a-disk-is-slow

  - name: pstorage-space
    rules:
      - alert: PstorageSpaceLow
        expr: max by (job) (pstorage_mds_conditions{condition="room-scarce"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: no more than a tenth of the space is left"
          runbook: recovery.md#all-disks-are-full

      # The second condition keeps the first import into an empty cluster from raising it.
      - alert: PstorageSpaceRunsOut
        expr: >-
          predict_linear(max by (job) (pstorage_mds_space_bytes{kind="allocatable"})[12h:5m], 4 * 86400) < 0
          and max by (job) (pstorage_mds_space_bytes{kind="allocatable"}) < 0.4 * max by (job) (pstorage_mds_space_bytes{kind="allocatable_total"})
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: full within four days, if data go on growing so fast"
          runbook: recovery.md#all-disks-are-full

      - alert: PstorageChunkServerFull
        expr: max by (job, cs) (pstorage_cs_space_bytes{kind="free"} / ignoring (kind) pstorage_cs_space_bytes{kind="total"}) < 0.03
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the disk of chunk server {{ $labels.cs }} is nearly full"
          runbook: recovery.md#one-disk-is-full

  - name: pstorage-clients
    rules:
      - alert: PstorageRequestsFail
        expr: sum by (job, volume) (increase(pstorage_volume_errors_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: requests to the volume {{ $labels.volume }} fail"
          runbook: recovery.md#requests-fail

      - alert: PstorageRequestsSlow
        expr: max by (job) (pstorage_mds_client_latency_seconds) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: clients' requests take {{ $value | humanizeDuration }} on average"
          runbook: recovery.md#requests-wait-or-are-slow

      - alert: PstorageReadCacheDown
        expr: pstorage_read_cache_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the front end at {{ $labels.instance }} works without its read cache"
          runbook: recovery.md#a-read-cache-has-failed

  - name: pstorage-high-availability
    rules:
      - alert: PstorageResourceNotServed
        expr: max by (job, state) (pstorage_mds_ha_resources{state=~"waiting|broken"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} resources are {{ $labels.state }}, and no host serves them"
          runbook: recovery.md#a-resource-has-moved-or-is-not-served

      - alert: PstorageFailover
        expr: sum by (job, reason) (increase(pstorage_mds_ha_decisions_total{reason=~"node-silent|failed"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: resources had to leave their host ({{ $labels.reason }})"
          runbook: recovery.md#a-resource-has-moved-or-is-not-served

      - alert: PstorageNodeSilent
        expr: max by (job) (pstorage_mds_ha_nodes{state="silent"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} hosts that should take over from others are not heard of"
          runbook: recovery.md#a-server-is-away
