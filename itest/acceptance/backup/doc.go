// Package backup tests backups against a real S3 server, and imports from a real Ceph cluster.
//
// # Requirements
//
// The tests run against SeaweedFS. -kinds selects parts of backup-speed and scenarios of
// backup-faults.
//
//   - backup-postgres: A database and its log, on two volumes, are backed up twice under pgbench.
//     The cluster is destroyed, and a new one restores every transaction that was committed before
//     the backup. The balances agree, and pg_amcheck, pg_checksums, and e2fsck pass. Requires root
//     and PostgreSQL 14 or later.
//   - backup-speed: restic: The first backup and a restore are at least as fast as "restic backup
//     --stdin" and "restic dump", which use NBD with eight 1 MiB requests in flight. After 1% has
//     changed, in 1 MiB extents or in random 4 KiB writes, a backup is 20 times as fast. The mean
//     of 24 further rounds of random writes is only reported.
//   - backup-speed: memory: Each command stays below 512 MB for a sparse volume of 10 TiB.
//   - backup-speed: requests: The 1,000th backup sends no more requests than the 10th.
//   - import-rbd: A Ceph cluster with one OSD exports an image, increments that grow and shrink it,
//     merged diffs, and a striped image. Each import equals "rbd export", also after it was
//     truncated and killed. Requires ceph-mon, ceph-osd and ceph-common.
//   - backup-faults: After each scenario, all backups are restored correctly, and a new backup and
//     check succeed. No command prints a secret.
//   - backup-schedules: A scheduled backup completes after SIGKILL of the metadata leader, and of
//     the host that runs it. Every backup that retention keeps is correct. stat reports expired
//     and append-only credentials, and an idle cluster sends no requests. "backup serve" delivers
//     the backup over TLS to nbdcopy, and refuses clients without a valid certificate.
//
// # Scenarios of backup-faults
//
//   - bad-input: Each command reports a wrong password or secret key, and a missing bucket or
//     repository.
//   - expired: The credentials expire during a backup and a restore. Both fail, and succeed when
//     repeated.
//   - full: A backup fails at a quota. A restore still works, and a prune frees space.
//   - flaky: Commands succeed through 503 responses, resets, lost replies, and truncated responses.
//   - outage: Persistent 503 responses and resets end in an error.
//   - damage: Each object in turn is truncated and altered. A restore is correct or fails without
//     leaving a file. The backup after a check is complete.
//   - kill-create, kill-prune, kill-restore: The command gets SIGKILL at each successive request,
//     and is then repeated. An incomplete volume cannot be opened. The test removes the lock of a
//     killed prune instead of waiting for it to expire.
//   - append-only: Credentials that cannot delete suffice for everything except delete and prune.
//   - object-lock: All commands work in a bucket in compliance mode.
//
// The proxy emulates expired credentials and the quota. SeaweedFS itself enforces the signatures,
// the append-only policy, and object lock.
package backup
