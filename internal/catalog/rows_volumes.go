package catalog

import "time"

const checkGuest = `check the guest's file systems and databases, and then run "pstorage acknowledge-loss"`

// Conditions of volumes.
var (
	ChunksOffline = define(Row{
		Code: "chunks-offline", System: Volumes, Severities: []Severity{Failure}, Runbook: "troubleshooting/lost-chunks.md",
		Meaning: "Chunks cannot be read, because no running chunk server has a valid replica.",
		Remedy: `start the chunk servers that are down. If a disk is permanently lost, "pstorage disk remove ID --lose-data" gives up its chunks, but ` +
			"read the runbook first",
		Event: Event{Level: Error, Settles: recovering, Together: true, Ended: "all chunks are readable again"},
	})
	ChunksBlocked = define(Row{
		Code: "chunks-blocked", System: Volumes, Severities: []Severity{Blocked}, Runbook: "troubleshooting/server-down.md", Transient: true,
		Meaning: "Chunks have fewer replicas than their minimum, so writes to them wait.",
		Remedy: "start the chunk servers that are down, or add disks. To write with less redundancy, lower the minimum with " +
			`"pstorage set-attr VOLUME replicas=NORM:MIN"`,
		Event: Event{Level: Error, Settles: recovering, Together: true, HiddenBy: []string{"chunks-offline"}, Ended: "all chunks are writable again"},
	})
	ChunksDegraded = define(Row{
		Code: "chunks-degraded", System: Volumes, Severities: []Severity{Degraded}, Runbook: "troubleshooting/server-down.md", Transient: true,
		Meaning: "Chunks have fewer replicas than their volume specifies. They can be read and written.",
		Remedy:  `start the chunk servers that are down, or wait for the rebuild. If too few chunk servers have space, run "pstorage disk add DEVICE"`,
		Event:   Event{Settles: recovering, Together: true, HiddenBy: []string{"chunks-blocked", "chunks-offline"}, Ended: "all chunks are fully replicated again"},
	})
	Placement = define(Row{
		Code: "placement", System: Volumes, Severities: []Severity{Degraded, Blocked}, Runbook: "how-to/placement.md",
		Meaning: "There are too few failure domains for all replicas of new chunks.",
		Remedy: `start chunk servers, add disks with "pstorage disk add DEVICE" or hosts with "pstorage join", or change the replicas or the failure ` +
			`domain with "pstorage set-attr"`,
		Event: Event{Settles: recovering, Together: true, HiddenBy: []string{"placement", "chunks-degraded", "chunks-blocked", "chunks-offline"},
			Ended: "new data is fully replicated again"},
	})
	ShardsUnavailable = define(Row{
		Code: "shards-unavailable", System: Volumes, Severities: []Severity{Failure}, Runbook: "troubleshooting/lost-chunks.md",
		Meaning: "Packs of erasure-coded data have too few shards to be read.",
		Remedy:  `start the chunk servers that are down. If none is, check the disks with hard errors in "pstorage get-event", and the free space`,
		Event:   Event{Level: Error, Settles: recovering, Together: true, Ended: "no pack waits for missing shards any longer"},
	})
	ShardsMissing = define(Row{
		Code: "shards-missing", System: Volumes, Severities: []Severity{Degraded}, Runbook: "troubleshooting/server-down.md", Transient: true,
		Meaning: "Packs of erasure-coded data lack shards, but can be read.",
		Remedy:  "start the chunk servers that are down, or wait for the rebuild",
		Event: Event{Escalates: copying, Settles: recovering, Together: true, HiddenBy: []string{"shards-unavailable"},
			Ended: "all packs have all of their shards again"},
	})
	DomainShared = define(Row{
		Code: "domain-shared", System: Volumes, Severities: []Severity{Degraded}, Runbook: "how-to/erasure-coding.md",
		Meaning: "Several replicas or shards of a chunk are in one failure domain, so the volume survives fewer failures than its attributes specify.",
		Remedy:  "wait until they are moved apart. If no other failure domain has space for them, add one",
		Event:   Event{Escalates: copying, Settles: recovering, Together: true, Ended: "all replicas and shards are in separate failure domains again"},
	})
	EncodingWeaker = define(Row{
		Code: "encoding-weaker", System: Volumes, Severities: []Severity{Degraded}, Runbook: "how-to/erasure-coding.md", Transient: true,
		Meaning: "Packed data survives fewer failures than the volume's attributes specify.",
		Remedy:  "wait until the data is converted",
		Event:   Event{Heals: true, Settles: recovering, Together: true, Ended: "no pack has a weaker scheme than its volume any longer"},
	})
	ParentWeaker = define(Row{
		Code: "parent-weaker", System: Volumes, Severities: []Severity{Degraded}, Runbook: "how-to/snapshots.md",
		Meaning: "A clone shares data with a parent that has less redundancy.",
		Remedy:  `run "pstorage flatten VOLUME", or give the parent the same replicas and failure domain`,
		Event:   Event{Settles: recovering, Together: true, Ended: "no clone has a parent with less redundancy any longer"},
	})
	TierMismatch = define(Row{
		Code: "tier-mismatch", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/placement.md#use-storage-tiers",
		Meaning: "A volume has replicas or shards on another tier than its attributes specify. They move to that tier when it can hold them.",
		Remedy:  `add disks with "pstorage disk add DEVICE --tier N", free space on the tier, or choose another with "pstorage set-attr VOLUME tier=N"`,
		Event:   Event{Settles: recovering, Escalates: outage, Together: true, Ended: "all volumes are on their tiers again"},
	})
	ParentSlower = define(Row{
		Code: "parent-slower", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/placement.md#use-storage-tiers",
		Meaning: "A clone shares data with a parent on a slower tier than the clone's attributes specify.",
		Remedy:  `run "pstorage flatten VOLUME", or move the parent to the same tier with "pstorage set-attr PARENT tier=N"`,
		Event:   Event{Settles: recovering, Together: true, Ended: "no clone reads from a slower tier any longer"},
	})
	PackingStalled = define(Row{
		Code: "packing-stalled", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/erasure-coding.md",
		Meaning: "Chunks cannot be packed, because too few failure domains are available. It also reports why " +
			"recover-packed cannot finish.",
		Remedy: "start or add chunk servers, free space, or change the attributes encoding and compression",
		Event:  Event{Settles: 10 * time.Minute, Together: true, Ended: "packing is no longer stalled"},
	})
	NoRoom = define(Row{
		Code: "no-room", System: Volumes, Severities: []Severity{Blocked}, Runbook: "troubleshooting/low-space.md",
		Meaning: "Writes are waiting for free space.",
		Remedy:  addSpace,
		Event:   Event{Level: Error, Ended: "writes are no longer waiting for free space"},
	})
	RequestsWait = define(Row{
		Code: "requests-wait", System: Volumes, Severities: []Severity{Blocked}, Runbook: "troubleshooting/partition.md",
		Meaning: "A request has been blocked for 2 seconds.",
		Remedy:  "check the chunk servers that the request waits for, and the log of the front end",
		Event:   Event{Escalates: stall, Ended: "requests are no longer stalled"},
	})
	QuotaReached = define(Row{
		Code: "quota-reached", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/volumes.md",
		Meaning: "A directory has reached its quota, so volumes cannot be created or grown there.",
		Remedy:  `raise the quota with "pstorage quota", or delete volumes in the directory`,
		Event:   Event{Ended: "{is|are} no longer limited by the quota"},
	})
	TenantLimitReached = define(Row{
		Code: "tenant-limit-reached", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/tenants.md",
		Meaning: "A tenant limit has refused a request within the last minute.",
		Remedy:  `check the usage, and raise the limit with "pstorage quota" if necessary`,
		Event:   Event{Heals: true, Ended: "{has|have} stopped exceeding the tenant limits"},
	})
	ScrubOverdue = define(Row{
		Code: "scrub-overdue", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/scrub.md",
		Meaning: "No scrub has covered all data in 30 days.",
		Remedy:  `check "pstorage scrub --status", and run "pstorage scrub" or raise mds.wd.verify_rate`,
		Event:   Event{Level: Error, Ended: "scrubbing is no longer overdue"},
	})
	ReplicasDiverged = define(Row{
		Code: "replicas-diverged", System: Volumes, Severities: []Severity{Degraded}, Runbook: "troubleshooting/corruption.md",
		Meaning: "A volume has blocks whose replicas differ, and you have to choose a version. Reads may return outdated data.",
		Remedy:  `run "pstorage divergence list", and choose the versions to keep`,
		Event:   Event{Level: Error, Ended: "{has|have} no diverged blocks left"},
	})
	TornBlocksKept = define(Row{
		Code: "torn-blocks-kept", System: Volumes, Severities: []Severity{Warning}, Runbook: "troubleshooting/power-outage.md",
		Meaning: "After a crash, blocks that failed their checksums were kept as interrupted writes. They may be corrupt.",
		Remedy:  checkGuest,
		Event:   Event{Level: Error, Ended: "the kept blocks were acknowledged"},
	})
	LossSearch = define(Row{
		Code: "loss-search", System: Volumes, Severities: []Severity{Warning, Unknown}, Runbook: "troubleshooting/lost-chunks.md", Transient: true,
		Meaning: "The cluster is searching for lost blocks, and cannot tell yet whether a volume has any.",
		Remedy:  "wait, and start any chunk servers that are down",
	})
	BlocksLost = define(Row{
		Code: "blocks-lost", System: Volumes, Severities: []Severity{Failure}, Runbook: "troubleshooting/corruption.md#clear-a-data-loss",
		Meaning: "A volume or its snapshots have lost blocks. Reads of these fail until they are overwritten.",
		Remedy:  `restore the data from a backup or delete the damaged snapshots, or accept the loss with "pstorage acknowledge-loss VOLUME"`,
		Event:   Event{Level: Error, Ended: "the lost data was overwritten, deleted or acknowledged"},
	})
	ChunksUnrecorded = define(Row{
		Code: "chunks-unrecorded", System: Volumes, Severities: []Severity{Failure}, Runbook: "troubleshooting/metadata.md",
		Meaning: "A volume has lost chunks of which mds-recover found only shards. Access is refused.",
		Remedy: "start any chunk server that stat does not list. If there is none, restore the data from a backup, or accept the loss with " +
			`"pstorage acknowledge-loss VOLUME"`,
		Event: Event{Level: Error, Ended: "the lost chunks were deleted or acknowledged"},
	})
	WritesLost = define(Row{
		Code: "writes-lost", System: Volumes, Severities: []Severity{Warning}, Runbook: "troubleshooting/power-outage.md",
		Meaning: "A volume may be missing writes that were not flushed. After the loss of a write journal, flushed ones may be missing too.",
		Remedy:  checkGuest,
		Event:   Event{Level: Error, Ended: "the possible loss of writes was acknowledged"},
	})
	ClientRefused = define(Row{
		Code: "client-refused", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/claims.md",
		Meaning: "A client is refused because it has a claim to earlier data of the same name.",
		Remedy:  `stop its old guest or remove its old device, and then run "pstorage claims clear"; "pstorage claims list" shows the names`,
		Event:   Event{Level: Error, Ended: "no client is refused any more"},
	})
	RecoveryUncertain = define(Row{
		Code: "recovery-uncertain", System: Volumes, Severities: []Severity{Blocked}, Runbook: "how-to/erasure-coding.md",
		Meaning: "After mds-recover, a volume with kept packs stays closed, because it is unknown whether recover-packed has restored older data.",
		Remedy:  `run "pstorage recover-packed", or accept the data as it is with "pstorage acknowledge-loss"`,
		Event:   Event{Level: Error, Settles: recovering, Ended: "{is|are} no longer kept closed"},
	})
	VolumeDoubtful = define(Row{
		Code: "volume-doubtful", System: Volumes, Severities: []Severity{Warning, Degraded},
		Runbook: "troubleshooting/quorum.md#accept-the-result-of-mds-recover",
		Meaning: "After mds-recover, a volume may not have its latest data, size or name.",
		Remedy:  `check the data, and then run "pstorage accept-recovery"`,
		Event:   Event{Level: Error, Ended: "{is|are} no longer doubtful"},
	})
	CompactionNoSpace = define(Row{
		Code: "compaction-no-space", System: Volumes, Severities: []Severity{Warning}, Runbook: "troubleshooting/low-space.md",
		Meaning: "A deleted snapshot cannot be compacted for lack of free space.",
		Remedy:  `add chunk servers, or delete volumes or snapshots ("pstorage disk add", "pstorage rm", "pstorage snapshot delete")`,
		Event:   Event{Settles: time.Minute, Ended: "compaction is no longer waiting for free space"},
	})
	MergeStalled = define(Row{
		Code: "merge-stalled", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/snapshots.md",
		Meaning: "Deleted snapshots have waited 15 minutes for a chunk server to merge them.",
		Remedy:  "start the chunk server, or check its log, its disk and its free space",
		Event:   Event{Level: Error, Ended: "the merge of deleted snapshots is no longer stalled"},
	})
	WritesNotDurable = define(Row{
		Code: "writes-not-durable", System: Volumes, Severities: []Severity{Warning}, Runbook: "how-to/iscsi.md",
		Meaning: "A volume's write cache is never flushed.",
		Remedy:  `run "pstorage set-attr VOLUME write-cache=off"`,
		Event:   Event{Level: Error, Settles: recovering, Ended: "no longer {has|have} an unsafe write cache"},
	})
	FrontEndGone = define(Row{
		Code: "front-end-gone", System: Volumes, Severities: []Severity{Degraded}, Runbook: "troubleshooting/server-down.md",
		Meaning: "A front end has stopped responding while it had a volume open.",
		Remedy:  "start the front end and reconnect the clients, or open the volume on another host",
		Event:   Event{Settles: recovering, Ended: "{is|are} no longer waiting for a front end"},
	})
)
