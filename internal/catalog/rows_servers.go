package catalog

import "time"

const addSpace = `add chunk servers, or delete volumes or snapshots ("pstorage disk add", "pstorage rm", "pstorage snapshot delete")`

// Conditions of chunk servers, their hosts and disks, and of free space.
var (
	ClusterHealth = define(Row{
		Code: "cluster-health", System: Metadata, Severities: []Severity{Degraded, Blocked, Failure}, Runbook: "how-to/monitoring.md",
		Meaning: "The cluster is not healthy. This condition appears only in the event log, where it sums up the others.",
		Remedy:  `run "pstorage stat" to see the cause`,
		Event:   Event{Heals: true, Ended: "the cluster is healthy"},
	})
	HostDown = define(Row{
		Code: "host-down", System: Metadata, Severities: []Severity{Degraded}, Runbook: "troubleshooting/server-down.md",
		Meaning: "All daemons on a host with several servers are down.",
		Remedy:  `check the host's power and network. If the host is permanently lost, run "pstorage host remove HOST"`,
		Event:   Event{Heals: true, Settles: 2 * time.Second, Ended: "{is|are} up again, or {was|were} removed"},
	})
	ClusterShutdown = define(Row{
		Code: "cluster-shutdown", System: Metadata, Severities: []Severity{Warning}, Runbook: "how-to/servers.md",
		Meaning: "The cluster is shutting down or starting up. Rebuilds and failovers are suspended.",
		Remedy:  `start the hosts that "pstorage host list" shows as down, or run "pstorage shutdown --cancel" to continue without them`,
		Event:   Event{Level: Info, Ended: "the shutdown has ended, and rebuilds and failovers are enabled again"},
	})
	HostMaintenance = define(Row{
		Code: "host-maintenance", System: Metadata, Severities: []Severity{Warning}, Runbook: "how-to/servers.md",
		Meaning: "A host is in maintenance.",
		Remedy:  `when the work is done, run "pstorage host maintenance HOST off"`,
		Event:   Event{Level: Info, Ended: "{is|are} no longer in maintenance"},
	})
	HostMaintenanceOverdue = define(Row{
		Code: "host-maintenance-overdue", System: Metadata, Severities: []Severity{Warning}, Runbook: "how-to/servers.md",
		Meaning: "A host has been in maintenance for too long. Its replicas are not rebuilt while it is down.",
		Remedy:  `finish the work and run "pstorage host maintenance HOST off", or run "pstorage host remove HOST"`,
		Event:   Event{Level: Error, Ended: "the maintenance is no longer overdue"},
	})
	HostRemoval = define(Row{
		Code: "host-removal", System: Metadata, Severities: []Severity{Warning}, Runbook: "how-to/servers.md",
		Meaning: "A host is being removed.",
		Remedy:  `run "pstorage host list" to see the progress`,
		Event:   Event{Level: Info, Ended: "{is|are} no longer being removed"},
	})
	ChunkServerFull = define(Row{
		Code: "chunk-server-full", System: Metadata, Severities: []Severity{Warning}, Runbook: "troubleshooting/low-space.md",
		Meaning: "A disk has only its reserve left, or no free inodes.",
		Remedy:  `check whether other files use up the disk's space or inodes. Otherwise, run "pstorage disk add DEVICE", or delete volumes or snapshots`,
		Event:   Event{Escalates: outage, Ended: "{has|have} free space again"},
	})
	ChunkServerUnused = define(Row{
		Code: "chunk-server-unused", System: Metadata, Severities: []Severity{Degraded}, Runbook: "how-to/disks.md",
		Meaning: "A chunk server was created but never started.",
		Remedy:  `start the chunk server{|s}, or remove {it|them} with "pstorage disk remove ID" on the host`,
		Event:   Event{Level: Info, Overdue: forgotten, Settles: 10 * time.Minute, Ended: "{was|were} started"},
	})
	ChunkServerReplaying = define(Row{
		Code: "chunk-server-replaying", System: Metadata, Severities: []Severity{Degraded}, Runbook: "troubleshooting/journal.md", Transient: true,
		Meaning: "A chunk server is replaying its write journal after a crash.",
		Remedy:  `wait until the replay has finished. "pstorage stat" shows the progress`,
		Event:   Event{Level: Info, Settles: restart, Ended: "{has|have} finished replaying the write journal"},
	})
	ChunkServerDown = define(Row{
		Code: "chunk-server-down", System: Metadata, Severities: []Severity{Degraded}, Runbook: "troubleshooting/server-down.md",
		Meaning: "A chunk server is stopped or unreachable. Its replicas are rebuilt elsewhere if it does not return in time.",
		Remedy:  "start the chunk server{|s}, or check the host's network",
		Event:   Event{Heals: true, Settles: noticed, Becomes: "chunk-server-offline", Ended: "{is|are} up again"},
	})
	ChunkServerOffline = define(Row{
		Code: "chunk-server-offline", System: Metadata, Severities: []Severity{Degraded}, Runbook: "troubleshooting/server-down.md",
		Meaning: "A chunk server has been down for longer than mds.wd.offline_tout, or its disk has failed. The cluster no longer waits for it.",
		Remedy: `start the chunk server{|s}. If a disk has failed, run "pstorage disk replace ID DEVICE" on its host. If a host is permanently lost, ` +
			`run "pstorage host remove HOST"`,
		Event: Event{Level: Error, Ended: "{has|have} returned or been removed"},
	})
	ChunkServerUnanswering = define(Row{
		Code: "chunk-server-unanswering", System: Metadata, Severities: []Severity{Degraded, Warning}, Runbook: "troubleshooting/server-down.md",
		Meaning: "The leader can reach a chunk server, but clients get no response from it in time.",
		Remedy:  "check the disk's latency and free space, the host's load, and the network. A restarted chunk server is used again immediately",
		Event:   Event{HiddenBy: []string{"client-unreachable"}, Ended: "{is|are} no longer reported as unresponsive to clients"},
	})
	ChunkServerFailing = define(Row{
		Code: "chunk-server-failing", System: Metadata, Severities: []Severity{Degraded}, Runbook: "troubleshooting/replace-disk.md",
		Meaning: "A chunk server's disk or write journal has failed or hangs, or the server keeps disconnecting.",
		Remedy:  `check the chunk server's log for the failed device. If it is the disk, run "pstorage disk replace ID DEVICE" on its host`,
		Event:   Event{Level: Error, Ended: "{has|have} stopped reporting failures"},
	})
	ChunkServerUnknown = define(Row{
		Code: "chunk-server-unknown", System: Metadata, Severities: []Severity{Degraded}, Runbook: "troubleshooting/metadata.md",
		Meaning: "A running chunk server is missing from the recovered metadata. Volumes may be missing or outdated.",
		Remedy: "keep the directory, which may have the only replicas of some data, stop writing to the volumes, and repeat mds-recover on the current " +
			"metadata while the server runs",
		Event: Event{Level: Error, Ended: "{is|are} no longer trying to connect"},
	})
	ChunkServerDuplicate = define(Row{
		Code: "chunk-server-duplicate", System: Metadata, Severities: []Severity{Warning}, Runbook: "troubleshooting/cloned-server.md",
		Meaning: "This code is never reported. A duplicate of a chunk server is reported as chunk-server-copied.",
		Remedy:  "match on chunk-server-copied in scripts and alert rules",
		Event:   Event{Level: Error, Ended: "the duplicate is no longer running"},
	})
	ChunkServerCopied = define(Row{
		Code: "chunk-server-copied", System: Metadata, Severities: []Severity{Warning}, Runbook: "troubleshooting/cloned-server.md",
		Meaning: "A chunk server's directory was cloned or restored, and the cluster has refused the copy.",
		Remedy: `stop the process that uses the copy, and delete its directory. If the original is permanently lost, run "pstorage cs-recover -r DIR" ` +
			"on the host of the copy instead",
		Event: Event{Level: Error, Ended: "the outdated copy is no longer in use"},
	})
	DiskSMART = define(Row{
		Code: "disk-smart", System: Metadata, Severities: []Severity{Warning}, Runbook: "how-to/disk-health.md",
		Meaning: "S.M.A.R.T. reports defects on a disk, or predicts its failure.",
		Remedy:  `replace the disk with "pstorage disk replace ID DEVICE". To keep a disk with a warning in use, run "pstorage disk acknowledge"`,
		Event:   Event{Level: Error, Ended: "the S.M.A.R.T. warning has cleared or was acknowledged, or the disk was removed"},
	})
	DiskErrors = define(Row{
		Code: "disk-errors", System: Metadata, Severities: []Severity{Warning}, Runbook: "troubleshooting/replace-disk.md",
		Meaning: "A chunk server is in use, but has had 10 or more disk I/O errors since it started.",
		Remedy: `check the kernel log and the file system, and replace the disk with "pstorage disk replace ID DEVICE". Restarting a chunk server ` +
			"resets its count",
		Event: Event{Level: Error, Ended: "{is|are} no longer reporting disk errors"},
	})
	DiskSlow = define(Row{
		Code: "disk-slow", System: Metadata, Severities: []Severity{Warning}, Runbook: "troubleshooting/problems.md#slow-or-blocked-requests",
		Meaning: "A disk is much slower than similar disks.",
		Remedy:  `check the kernel log, the cable and other users of the disk. If you find no cause, run "pstorage disk replace ID DEVICE"`,
		Event:   Event{Ended: "{is|are} no longer slower than similar disks"},
	})
	DiskUnmounted = define(Row{
		Code: "disk-unmounted", System: Metadata, Severities: []Severity{Warning}, Runbook: "troubleshooting/replace-disk.md",
		Meaning: "A host cannot mount one of its disks, which is missing, locked or moved.",
		Remedy: `on that host, run "pstorage unlock". If the disk is lost, run "pstorage disk replace ID DEVICE". If it has moved, run ` +
			`"pstorage disk remove PATH"`,
		Event: Event{Escalates: outage, Ended: "{is|are} no longer waiting to be mounted"},
	})
	NotEncrypted = define(Row{
		Code: "not-encrypted", System: Metadata, Severities: []Severity{Warning}, Runbook: "how-to/encryption.md",
		Meaning: "A server uses an unencrypted directory although encryption.required is set.",
		Remedy:  `convert each disk with "pstorage disk replace", and move the metadata with "pstorage disk add --metadata"`,
		Event:   Event{Level: Error, Ended: "unencrypted directories are no longer reported"},
	})
	RecoveryStopped = define(Row{
		Code: "recovery-stopped", System: Metadata, Severities: []Severity{Failure}, Runbook: "troubleshooting/server-down.md",
		Meaning: "Replicas are not being rebuilt, because too many chunk servers are offline, or because the license does not include automatic recovery.",
		Remedy: `start the chunk servers, remove failed disks with "pstorage disk remove ID" and lost hosts with "pstorage host remove HOST", or raise ` +
			"mds.wd.max_offline_cs and mds.wd.max_offline_cs_hosts",
		Event: Event{Level: Error, Ended: "automatic recovery has resumed"},
	})
	RoomScarce = define(Row{
		Code: "room-scarce", System: Metadata, Severities: []Severity{Warning, Degraded, Blocked}, Runbook: "troubleshooting/low-space.md",
		Meaning: "At most 10% of the space is left, or too few chunk servers have space for all replicas.",
		Remedy:  addSpace,
		Event:   Event{Level: Error, Ended: "the cluster has enough free space again"},
	})
	SpaceRunningOut = define(Row{
		Code: "space-running-out", System: Metadata, Severities: []Severity{Warning}, Runbook: "troubleshooting/low-space.md",
		Meaning: "Sustained growth will soon fill the cluster.",
		Remedy:  addSpace,
		Event:   Event{Level: Error, HiddenBy: []string{"room-scarce"}, Ended: "the cluster is no longer expected to fill up soon"},
	})
	RebuildNoSpace = define(Row{
		Code: "rebuild-no-space", System: Metadata, Severities: []Severity{Warning}, Runbook: "troubleshooting/low-space.md",
		Meaning: "Too little space is free to rebuild after the loss of a failure domain.",
		Remedy:  addSpace,
		Event:   Event{Level: Error, HiddenBy: []string{"chunk-server-offline"}, Ended: "free space no longer prevents a rebuild after the loss of a failure domain"},
	})
	RebuildPaused = define(Row{
		Code: "rebuild-paused", System: Metadata, Severities: []Severity{Warning}, Runbook: "troubleshooting/low-space.md",
		Meaning: "The rebuild of missing replicas or shards has paused, to leave the remaining space to clients.",
		Remedy:  addSpace,
		Event:   Event{Level: Error, Ended: "the rebuild no longer waits for free space"},
	})
	WorkPaused = define(Row{
		Code: "work-paused", System: Metadata, Severities: []Severity{Warning}, Runbook: "troubleshooting/low-space.md",
		Meaning: "Background work other than the rebuild has paused, to leave the remaining space to clients.",
		Remedy:  addSpace,
		Event:   Event{Ended: "background work no longer waits for free space"},
	})
	BlocksBad = define(Row{
		Code: "blocks-bad", System: Metadata, Severities: []Severity{Degraded}, Runbook: "troubleshooting/corruption.md",
		Meaning: "Corrupt blocks cannot be repaired while chunk servers that may have valid replicas are down.",
		Remedy:  `start the chunk servers. Remove failed disks with "pstorage disk remove ID", and lost hosts with "pstorage host remove HOST"`,
		Event:   Event{Escalates: outage, Ended: "all blocks have a valid replica again"},
	})
)
