# Prometheus alert rules for pstorage, described in docs/reference/metrics.md.
# Each cluster must be one job whose name begins with "pstorage".
# The "runbook" annotation is relative to docs/troubleshooting. An alert on particular conditions has
# their runbook.
# The "remedy" annotation of an alert on a condition names its section in docs/reference.
# The leader's metrics are aggregated by job, so that an election does not restart an alert.
groups:
  - name: pstorage-state
    rules:
      - alert: PstorageNoLeader
        expr: count by (job) (up{job=~"pstorage.*"}) unless on (job) pstorage_mds_leader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: the metadata servers have no leader, or Prometheus cannot reach it"
          runbook: quorum.md

      - alert: PstorageFailure
        expr: max by (job, condition) (pstorage_mds_conditions{severity="failure", condition!="blocks-lost"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: data is unreadable or automatic recovery has stopped ({{ $labels.condition }})"
          runbook: problems.md#check-cluster-health
          remedy: "conditions.md#{{ $labels.condition }}"

      - alert: PstorageRequestsWait
        expr: max by (job, condition) (pstorage_mds_conditions{severity="blocked"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: client I/O is blocked ({{ $labels.condition }})"
          runbook: problems.md#slow-or-blocked-requests
          remedy: "conditions.md#{{ $labels.condition }}"

      # The second clause keeps the alert firing while there is no leader.
      - alert: PstorageDataLost
        expr: >-
          max by (job, volume) (pstorage_mds_volume_lost_blocks{acknowledged="false"}
          or (last_over_time(pstorage_mds_volume_lost_blocks{acknowledged="false"}[5m]) unless on (job) pstorage_mds_health))
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: volume {{ $labels.volume }} has lost data"
          runbook: corruption.md#clear-a-data-loss

      # The health is unknown for some seconds after each election. Other alerts may miss problems
      # for as long as that lasts.
      - alert: PstorageHealthUnknown
        expr: max by (job) (pstorage_mds_health{health="unknown"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the leader cannot determine the cluster's health; run pstorage stat"
          runbook: problems.md#check-cluster-health

      - alert: PstorageVolumeDoubtful
        expr: max by (job, volume) (pstorage_mds_volume_doubtful) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: volume {{ $labels.volume }} may be outdated after mds-recover"
          runbook: quorum.md#accept-the-result-of-mds-recover

      - alert: PstorageCopiesMissing
        expr: max by (job) (pstorage_mds_chunks{health="degraded"} or pstorage_mds_packs_degraded) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: chunks are missing replicas or shards ({{ $value }} affected)"
          runbook: server-down.md

      # Covers every condition without a dedicated alert, including those added in later versions.
      - alert: PstorageNeedsAttention
        expr: >-
          max by (job, condition) (pstorage_mds_conditions{severity=~"warning|degraded",
          condition!~"disk-smart|disk-slow|room-scarce|chunks-degraded|chunk-server-down|chunk-server-offline|metadata-server-down|ha-node-silent|backup-failed|backup-late",
          condition!~"volume-doubtful|shards-missing|host-maintenance|host-removal|space-running-out|rebuild-no-space|mirror-lagging|mirror-failed|mirror-two-primaries|mirror-split-brain"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the condition {{ $labels.condition }} needs attention; run pstorage stat"
          runbook: problems.md#check-cluster-health
          remedy: "conditions.md#{{ $labels.condition }}"

      - alert: PstorageBackupFailed
        expr: max by (job, schedule) (pstorage_mds_backup_volumes{state="failed"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: backups of schedule {{ $labels.schedule }} are failing ({{ $value }} affected)"
          runbook: problems.md#backup-failed-or-is-late

      # The second clause covers backup tasks, which belong to no schedule.
      - alert: PstorageBackupLate
        expr: >-
          max by (job, schedule) (pstorage_mds_backup_volumes{state="late"}) > 0
          or on (job) max by (job) (pstorage_mds_conditions{condition="backup-late"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: backups {{ with $labels.schedule }}of schedule {{ . }} {{ end }}are overdue ({{ $value }} affected)"
          runbook: problems.md#backup-failed-or-is-late
          remedy: "conditions.md#backup-late"

  - name: pstorage-servers
    rules:
      - alert: PstorageChunkServerDown
        expr: max by (job, cs, host) (pstorage_mds_chunk_server_up) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: chunk server {{ $labels.cs }} on {{ $labels.host }} is down"
          runbook: server-down.md

      - alert: PstorageMetadataServerDown
        expr: max by (job, mds) (pstorage_mds_metadata_server_up) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: metadata server {{ $labels.mds }} is down"
          runbook: server-down.md

      - alert: PstorageScrapeFails
        expr: up{job=~"pstorage.*"} == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the metrics endpoint at {{ $labels.instance }} is not responding"
          runbook: server-down.md

  - name: pstorage-disks
    rules:
      # The range keeps the alert firing while a new leader collects the disk reports.
      - alert: PstorageDiskDying
        expr: >-
          max by (job, host, disk, serial) (max_over_time(pstorage_disk_smart_state{state=~"warn|failing"}[5m])) == 1
          unless on (job, host, disk, serial) last_over_time(pstorage_disk_smart_acknowledged[5m]) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: disk {{ $labels.disk }} on {{ $labels.host }} (serial {{ $labels.serial }}) has a S.M.A.R.T. warning"
          runbook: ../how-to/disk-health.md

      - alert: PstorageDiskErrors
        expr: sum by (job, cs) (increase(pstorage_cs_disk_errors_total[1h]) + increase(pstorage_cs_bad_blocks_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the disk of chunk server {{ $labels.cs }} has I/O or checksum errors"
          runbook: replace-disk.md

      - alert: PstorageDiskSlow
        expr: max by (job, host, disk) (pstorage_disk_slow) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: disk {{ $labels.disk }} on {{ $labels.host }} is much slower than comparable disks"
          runbook: problems.md#slow-or-blocked-requests

  - name: pstorage-space
    rules:
      - alert: PstorageSpaceLow
        expr: max by (job) (pstorage_mds_conditions{condition="room-scarce"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the cluster has 10% or less free space"
          runbook: low-space.md
          remedy: "conditions.md#room-scarce"

      - alert: PstorageFullSoon
        expr: max by (job) (pstorage_mds_conditions{condition="space-running-out"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: sustained growth will soon fill the cluster; pstorage stat shows when"
          runbook: low-space.md
          remedy: "conditions.md#space-running-out"

      - alert: PstorageRebuildNoSpace
        expr: max by (job) (pstorage_mds_conditions{condition="rebuild-no-space"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: too little space is free to rebuild after the loss of a failure domain"
          runbook: low-space.md
          remedy: "conditions.md#rebuild-no-space"

      # The second clause prevents an alert during the initial import into an empty cluster.
      - alert: PstorageSpaceRunsOut
        expr: >-
          predict_linear(max by (job) (pstorage_mds_space_bytes{kind="allocatable"})[12h:5m], 4 * 86400) < 0
          and max by (job) (pstorage_mds_space_bytes{kind="allocatable"}) < 0.4 * max by (job) (pstorage_mds_space_bytes{kind="allocatable_total"})
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the cluster will be full within four days at the current growth rate"
          runbook: low-space.md

      - alert: PstorageChunkServerFull
        expr: max by (job, cs) (pstorage_cs_space_bytes{kind="free"} / ignoring (kind) pstorage_cs_space_bytes{kind="total"}) < 0.03
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the disk of chunk server {{ $labels.cs }} is nearly full"
          runbook: low-space.md

  - name: pstorage-clients
    rules:
      # increase() misses errors before a counter's first sample. The second clause covers those of
      # a volume that was opened recently.
      - alert: PstorageRequestsFail
        expr: >-
          sum by (job, volume) (increase(pstorage_volume_errors_total[10m]) > 0
          or (max_over_time(pstorage_volume_errors_total[10m]) > 0 unless pstorage_volume_errors_total offset 10m)
          and on (job, instance) up offset 10m == 1)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: requests to volume {{ $labels.volume }} are failing"
          runbook: problems.md#requests-fail

      - alert: PstorageRequestsSlow
        expr: max by (job) (pstorage_mds_client_latency_seconds) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: average client latency is {{ $value | humanizeDuration }}"
          runbook: problems.md#slow-or-blocked-requests

      - alert: PstorageReadCacheDown
        expr: pstorage_read_cache_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the front end at {{ $labels.instance }} is running without its read cache"
          runbook: problems.md#read-cache-is-down

  - name: pstorage-mirrors
    rules:
      - alert: PstorageMirrorBehind
        expr: max by (job, condition) (pstorage_mds_conditions{condition=~"mirror-lagging|mirror-failed"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: mirrors are not keeping up ({{ $labels.condition }}, {{ $value }} affected)"
          runbook: problems.md#mirror-is-not-replicating
          remedy: "conditions.md#{{ $labels.condition }}"

      - alert: PstorageMirrorSplitBrain
        expr: max by (job, condition) (pstorage_mds_conditions{condition=~"mirror-two-primaries|mirror-split-brain"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: mirrors need a decision after a failover ({{ $labels.condition }}, {{ $value }} affected)"
          runbook: ../how-to/mirror-failover.md#fail-back
          remedy: "conditions.md#{{ $labels.condition }}"

  - name: pstorage-high-availability
    rules:
      - alert: PstorageResourceNotServed
        expr: max by (job, state) (pstorage_mds_ha_resources{state=~"waiting|broken"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: resources are {{ $labels.state }} and no host is serving them ({{ $value }} affected)"
          runbook: problems.md#resource-failed-over-or-is-not-served

      # If the failed host was the leader, the first sample of the new leader may already include the
      # failover, which increase() misses.
      - alert: PstorageFailover
        expr: >-
          sum by (job, reason) (increase(pstorage_mds_ha_decisions_total{reason=~"node-silent|failed"}[15m]) > 0
          or pstorage_mds_ha_decisions_total{reason=~"node-silent|failed"} > 0
          and on (job, instance) pstorage_mds_leader offset 15m == 0)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: resources failed over to another host ({{ $labels.reason }})"
          runbook: problems.md#resource-failed-over-or-is-not-served

      - alert: PstorageNodeSilent
        expr: max by (job) (pstorage_mds_ha_nodes{state="silent"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: high-availability hosts are unreachable ({{ $value }} affected)"
          runbook: server-down.md
