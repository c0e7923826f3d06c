package catalog

import "time"

// Conditions of backups, mirrors and background jobs.
var (
	MirrorFailed = define(Row{
		Code: "mirror-failed", System: Volumes, Severities: []Severity{Warning}, Runbook: "troubleshooting/problems.md#mirror-is-not-replicating",
		Meaning: "Replication is failing, or the mirror or its peer was removed.",
		Remedy:  `check the link and both sites. Replication resumes automatically. If the peer has removed the mirror, run "pstorage mirror remove NAME"`,
		Event:   Event{Ended: "{is|are} no longer failing"},
	})
	MirrorIncomplete = define(Row{
		Code: "mirror-incomplete", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/mirror.md",
		Meaning: "A secondary could not take over an export, a LUN, a UUID, a WWID or write-cache, although the data is replicated. It also reports a " +
			"mirror that has lost its directory or all volumes, and a volume or directory that is not mirrored but has taken the name of one that " +
			"was.",
		Remedy: `resolve the conflict that "pstorage stat" describes`,
		Event:  Event{Ended: "{is|are} no longer incomplete"},
	})
	MirrorInitializing = define(Row{
		Code: "mirror-initializing", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/mirror.md",
		Meaning: "The first transfer has taken more than a minute, and no failover is possible yet.",
		Remedy:  `check the progress with "pstorage mirror status NAME"`,
		Event:   Event{Escalates: copying, Ended: "{is|are} no longer initializing"},
	})
	MirrorNotEncrypted = define(Row{
		Code: "mirror-not-encrypted", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/mirror.md",
		Meaning: "This cluster requires encryption at rest, but the secondary does not.",
		Remedy:  `encrypt the disks of the secondary, and run "pstorage require-encryption on" there`,
		Event:   Event{Level: Error, Ended: "the peer's encryption is no longer reported"},
	})
	MirrorLagging = define(Row{
		Code: "mirror-lagging", System: Volumes, Severities: []Severity{Warning}, Runbook: "troubleshooting/problems.md#mirror-is-not-replicating",
		Meaning: "The lag of a mirror exceeds two intervals plus 5 minutes.",
		Remedy:  "check the primary site, the link and the bandwidth limit",
		Event:   Event{Level: Error, Ended: "{is|are} no longer lagging"},
	})
	MirrorTwoPrimaries = define(Row{
		Code: "mirror-two-primaries", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/mirror-failover.md#fail-back",
		Meaning: "After a forced failover, both sites are primary, so nothing is replicated.",
		Remedy:  `run "pstorage mirror demote NAME" at the site that is no longer in use`,
		Event:   Event{Level: Error, Ended: "{is|are} no longer primary at both sites"},
	})
	MirrorSplitBrain = define(Row{
		Code: "mirror-split-brain", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/mirror-failover.md#fail-back",
		Meaning: "After a forced failover, the demoted site has unreplicated writes, so nothing is replicated.",
		Remedy:  `run "pstorage mirror resync NAME" at the demoted site, which keeps those writes in a snapshot`,
		Event:   Event{Level: Error, Ended: "{is|are} no longer in split brain"},
	})
	BackupDamaged = define(Row{
		Code: "backup-damaged", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/backup-schedules.md",
		Meaning: "A volume's last scheduled backup is damaged or missing.",
		Remedy:  `the cluster is making a new backup. Check the store, and run "pstorage backup check" to list all damaged backups`,
		Event:   Event{Level: Error, Ended: "the last backup is no longer damaged or missing"},
	})
	BackupFailed = define(Row{
		Code: "backup-failed", System: Volumes, Severities: []Severity{Warning}, Runbook: "troubleshooting/problems.md#backup-failed-or-is-late",
		Meaning: "A scheduled backup has failed.",
		Remedy:  `the cluster keeps retrying. After fixing the cause, retry at once with "pstorage backup schedule run NAME"`,
		Event:   Event{Escalates: outage, Settles: retrying, Ended: "the scheduled backup is no longer failing"},
	})
	BackupLate = define(Row{
		Code: "backup-late", System: Volumes, Severities: []Severity{Warning}, Runbook: "troubleshooting/problems.md#backup-failed-or-is-late",
		Meaning: "A scheduled backup or a backup task is overdue.",
		Remedy:  `check "pstorage backup jobs" for failed or slow jobs`,
		Event:   Event{Level: Error, Ended: "{is|are} no longer overdue for a backup"},
	})
	BackupLocksExpiring = define(Row{
		Code: "backup-locks-expiring", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/backup.md",
		Meaning: "The renewal of a repository's object locks is overdue.",
		Remedy:  `check "pstorage backup jobs" for a failed or waiting verification`,
		Event:   Event{Level: Error, Ended: "the object locks are no longer expiring"},
	})
	BackupManualFailed = define(Row{
		Code: "backup-manual-failed", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/backup.md",
		Meaning: "A manual backup failed within the last 3 days, and has not been repeated successfully.",
		Remedy:  "fix the cause, and repeat the backup",
		Event:   Event{Level: Error, Settles: retrying, Ended: "the failed manual backup is no longer reported"},
	})
	BackupNotLocked = define(Row{
		Code: "backup-not-locked", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/backup.md",
		Meaning: "A repository's bucket has object lock enabled but no default retention, or its credentials cannot read that setting.",
		Remedy: "set a default retention period, or permit s3:GetBucketObjectLockConfiguration. If the bucket is not meant to lock objects, run " +
			`"pstorage backup repo set NAME --no-object-lock"`,
		Event: Event{Level: Error, Ended: "object locks are confirmed or no longer expected"},
	})
	BackupNotResumed = define(Row{
		Code: "backup-not-resumed", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/backup-schedules.md",
		Meaning: "A restored or promoted volume had a backup schedule, and has none in this cluster.",
		Remedy:  `resume the backups with "pstorage backup repo add" and "pstorage backup schedule set"`,
		Event:   Event{Ended: "the backups have resumed, or the warning was dismissed"},
	})
	BackupPruneFailed = define(Row{
		Code: "backup-prune-failed", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/backup-schedules.md",
		Meaning: "Expired backups cannot be deleted, or their space cannot be freed.",
		Remedy:  `the cluster keeps retrying. If the credentials do not permit deletion, run "pstorage backup repo set NAME --append-only"`,
		Event:   Event{Settles: retrying, Ended: "pruning is no longer failing"},
	})
	BackupRepositoryDamaged = define(Row{
		Code: "backup-repository-damaged", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/backup.md",
		Meaning: "Backups other than a volume's latest were found damaged or missing since the last scheduled backup.",
		Remedy:  `check the store, and run "pstorage backup check --repo NAME"`,
		Event:   Event{Level: Error, Ended: "the damage is no longer reported"},
	})
	BackupSelection = define(Row{
		Code: "backup-selection", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/backup-schedules.md",
		Meaning: "A backup schedule selects no volumes, a missing path, or too large a group.",
		Remedy:  `change the selection with "pstorage backup schedule set", or remove the schedule{|s}`,
		Event:   Event{Level: Error, Settles: retrying, Ended: "the selection is valid again"},
	})
	BackupTaskFailed = define(Row{
		Code: "backup-task-failed", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/backup.md",
		Meaning: "A backup from the console or the REST API keeps failing, or failed within the last 3 days and has not been repeated.",
		Remedy:  "fix the cause, and repeat the backup or cancel the task",
		Event:   Event{Level: Error, Settles: retrying, Ended: "the failed backup task is no longer reported"},
	})
	BackupVerifyFailed = define(Row{
		Code: "backup-verify-failed", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/backup-schedules.md",
		Meaning: "A repository cannot be verified, or its object locks cannot be renewed.",
		Remedy:  "the cluster keeps retrying. Check the store and the credentials",
		Event:   Event{Settles: retrying, Ended: "verification is no longer failing"},
	})
	JobStalled = define(Row{
		Code: "job-stalled", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/backup-schedules.md",
		Meaning: "A backup, restore, prune, verification, mirror transfer, merge or flattening makes no progress.",
		Remedy:  "check the job's repository or peer, its mount on that host, and its volume. The cluster keeps retrying",
		Event:   Event{Settles: retrying, Ended: "background jobs are no longer stalled"},
	})
	JobsNoWorker = define(Row{
		Code: "jobs-no-worker", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/backup-schedules.md",
		Meaning: "Background jobs are due, but no host with the admin role runs targetd.",
		Remedy:  "start targetd on a host that has the admin role",
		Event:   Event{Settles: time.Minute, Ended: "background jobs are no longer waiting for a host"},
	})
)
