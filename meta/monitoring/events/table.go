package events

import (
	"time"

	"pstorage/meta/monitoring/health"
)

// Parts of the cluster, as events name them. The first two are the guide's.
const (
	Journal  = "JRN" // the metadata servers among themselves, and the log that they share
	Metadata = "MDS" // what the leading one says of chunk servers, replicas and room
	Volumes  = "VOL"
	Serving  = "HA" // targets and other resources, and the hosts that serve them
	Trust    = "SEC"
	Network  = "NET"
	Settings = "CFG"
)

// Systems lists the parts of the cluster.
var Systems = []string{Journal, Metadata, Volumes, Serving, Trust, Network, Settings}

// Kind is what events with one code have in common.
type Kind struct {
	Code     string
	System   string
	Severity Severity // of most; a condition that makes users wait is an Error
	Object   string   // kind of the objects
	// Hourly bounds the lines of an hour, so that a script or an intruder cannot push everything
	// else out of the log; 0: there is no bound.
	Hourly int

	// Of conditions only:

	Settles  time.Duration // how long it has to hold before it is an event: a restart is none
	Together bool          // all objects share an event
	Becomes  string        // the condition that takes its place when it lasts
	HiddenBy []string      // conditions that replace it in the status: it has not ended while one of them holds
	Ended    string        // what is said when it ends
}

// noticed is how long it takes until all silent chunk servers of a host count as inactive: their
// last heartbeats are up to a second apart. Then the event is about the host, and not about the
// first.
const noticed = 6500 * time.Millisecond

// Restarted daemons are back within restart, and then have what they serve again within recovering.
const (
	restart    = 4 * time.Second
	recovering = 6 * time.Second
)

// retrying lets a failed background job be retried on another host before it is an event.
const retrying = time.Minute

// Bounds of an hour: for what administrators and their scripts do, and for what anybody can cause.
const (
	many = 100
	few  = 10
)

// ClusterHealth is the event of the health of the whole cluster.
const ClusterHealth = "cluster-health"

// Kinds has all events. docs/reference/events.md explains them to administrators.
var Kinds = []Kind{
	{Code: "leader-changed", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-server-down", System: Journal, Severity: Error, Object: health.MetadataServer, Settles: restart, Ended: "{is|are} up again"},
	{Code: "metadata-server-lagging", System: Journal, Severity: Error, Object: health.MetadataServer, Settles: restart, Ended: "{has|have} caught up"},
	{Code: "metadata-disk-full", System: Journal, Severity: Warning, Object: health.MetadataServer, Settles: restart, Ended: "{has|have} enough free space again"},
	{Code: "metadata-servers-two", System: Journal, Severity: Warning, Settles: 10 * time.Minute, Ended: "the cluster no longer has two metadata servers"},
	{Code: "metadata-server-resync", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-server-demoted", System: Journal, Severity: Warning, Object: health.MetadataServer},
	{Code: "metadata-server-added", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-server-removed", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-server-started", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-server-stopped", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-upgraded", System: Journal},
	{Code: "metadata-server-duplicate", System: Journal, Severity: Warning, Object: health.MetadataServer, Ended: "the duplicate is no longer running"},
	{Code: "metadata-recovered", System: Journal, Severity: Error, Together: true, Ended: "the recovered metadata is " +
		"reconciled, and volumes can be opened"},
	{Code: "recovery-unaccepted", System: Journal, Severity: Warning, Ended: "deletions, mirrors and rebalancing have resumed"},
	{Code: "recovery-accepted", System: Journal},

	{Code: ClusterHealth, System: Metadata, Severity: Warning, Ended: "the cluster is healthy"},
	{Code: "cluster-filled", System: Metadata},
	{Code: "replication-started", System: Metadata},
	{Code: "replication-completed", System: Metadata},
	{Code: "allocation-failed", System: Metadata, Severity: Warning, Object: health.Volume, Hourly: few},
	{Code: "host-down", System: Metadata, Severity: Warning, Object: health.Host, Settles: 2 * time.Second, Ended: "{is|are} up again"},
	{Code: "cluster-shutdown", System: Metadata, Ended: "the shutdown has ended, and rebuilds and failovers are enabled again"},
	{Code: "host-changed", System: Metadata, Object: health.Host, Hourly: many},
	{Code: "host-maintenance", System: Metadata, Object: health.Host, Ended: "{is|are} no longer in maintenance"},
	{Code: "host-maintenance-overdue", System: Metadata, Severity: Warning, Object: health.Host, Ended: "the maintenance is no longer overdue"},
	{Code: "host-removal", System: Metadata, Object: health.Host, Ended: "{is|are} no longer being removed"},
	{Code: "host-removed", System: Metadata, Object: health.Host},
	{Code: "chunk-server-added", System: Metadata, Object: health.ChunkServer},
	{Code: "chunk-server-releasing", System: Metadata, Object: health.ChunkServer},
	{Code: "chunk-server-removed", System: Metadata, Object: health.ChunkServer},
	{Code: "chunk-server-started", System: Metadata, Object: health.ChunkServer},
	{Code: "chunk-server-stopped", System: Metadata, Object: health.ChunkServer},
	{Code: "chunk-server-error", System: Metadata, Severity: Warning, Object: health.ChunkServer, Hourly: many},
	{Code: "chunk-server-full", System: Metadata, Severity: Warning, Object: health.ChunkServer, Ended: "{has|have} free space again"},
	{Code: "chunk-server-unused", System: Metadata, Severity: Info, Object: health.ChunkServer, Settles: 10 * time.Minute, Ended: "{was|were} started"},
	{Code: "chunk-server-replaying", System: Metadata, Severity: Info, Object: health.ChunkServer, Settles: restart, Ended: "{has|have} finished replaying " +
		"the write journal"},
	{Code: "chunk-server-down", System: Metadata, Severity: Warning, Object: health.ChunkServer,
		Settles: noticed, Becomes: "chunk-server-offline", Ended: "{is|are} up again"},
	{Code: "chunk-server-offline", System: Metadata, Severity: Warning, Object: health.ChunkServer, Ended: "{is|are} no longer offline"},
	{Code: "chunk-server-unanswering", System: Metadata, Severity: Warning, Object: health.ChunkServer, Ended: "{responds|respond} to clients again"},
	{Code: "chunk-server-failing", System: Metadata, Severity: Error, Object: health.ChunkServer, Ended: "{has|have} stopped reporting failures"},
	{Code: "chunk-server-unknown", System: Metadata, Severity: Error, Object: health.ChunkServer, Ended: "{is|are} no longer trying to connect"},
	{Code: "chunk-server-duplicate", System: Metadata, Severity: Warning, Object: health.ChunkServer, Ended: "the duplicate is no longer running"},
	{Code: "chunk-server-copied", System: Metadata, Severity: Warning, Object: health.ChunkServer, Ended: "the outdated copy is no longer in use"},
	{Code: "disk-smart", System: Metadata, Severity: Warning, Object: health.Disk, Ended: "the S.M.A.R.T. warning has " +
		"cleared or was acknowledged, or the disk was removed"},
	{Code: "disk-acknowledged", System: Metadata, Object: health.Disk, Hourly: many},
	{Code: "disk-errors", System: Metadata, Severity: Warning, Object: health.ChunkServer, Ended: "{is|are} no longer reporting disk errors"},
	{Code: "disk-slow", System: Metadata, Severity: Warning, Object: health.Disk, Ended: "{is|are} no longer slower than similar disks"},
	{Code: "disk-unmounted", System: Metadata, Severity: Warning, Object: health.Disk, Ended: "{is|are} no longer waiting to be mounted"},
	{Code: "not-encrypted", System: Metadata, Severity: Warning, Ended: "unencrypted directories are no longer reported"},
	{Code: "recovery-stopped", System: Metadata, Severity: Error, Ended: "automatic recovery has resumed"},
	{Code: "room-scarce", System: Metadata, Severity: Warning, Ended: "the cluster has enough free space again"},
	{Code: "space-running-out", System: Metadata, Severity: Warning, HiddenBy: []string{"room-scarce"},
		Ended: "the cluster is no longer expected to fill up soon"},
	{Code: "rebuild-no-space", System: Metadata, Severity: Warning, HiddenBy: []string{"chunk-server-offline"},
		Ended: "free space no longer prevents a rebuild after the loss of a failure domain"},
	{Code: "rebuild-paused", System: Metadata, Severity: Warning, Ended: "the rebuild no longer waits for free space"},
	{Code: "work-paused", System: Metadata, Severity: Warning, Ended: "background work no longer waits for free space"},
	{Code: "blocks-bad", System: Metadata, Severity: Warning, Ended: "all blocks have a valid replica again"},

	{Code: "chunks-offline", System: Volumes, Severity: Error, Object: health.Volume, Settles: recovering, Together: true, Ended: "all chunks are readable again"},
	{Code: "chunks-blocked", System: Volumes, Severity: Error, Object: health.Volume, Settles: recovering,
		Together: true, HiddenBy: []string{"chunks-offline"}, Ended: "all chunks are writable again"},
	{Code: "chunks-degraded", System: Volumes, Severity: Warning, Object: health.Volume, Settles: recovering,
		Together: true, HiddenBy: []string{"chunks-blocked", "chunks-offline"}, Ended: "all chunks are fully replicated again"},
	{Code: "placement", System: Volumes, Severity: Warning, Object: health.Volume, Settles: recovering,
		Together: true, HiddenBy: []string{"placement", "chunks-degraded", "chunks-blocked", "chunks-offline"},
		Ended: "new data is fully replicated again"},
	{Code: "shards-unavailable", System: Volumes, Severity: Error, Object: health.Volume, Settles: recovering,
		Together: true, Ended: "no pack waits for missing shards any longer"},
	{Code: "shards-missing", System: Volumes, Severity: Warning, Object: health.Volume, Settles: recovering,
		Together: true, HiddenBy: []string{"shards-unavailable"}, Ended: "all packs have all of their shards again"},
	{Code: "domain-shared", System: Volumes, Severity: Warning, Object: health.Volume, Settles: recovering,
		Together: true, Ended: "all replicas and shards are in separate failure domains again"},
	{Code: "encoding-weaker", System: Volumes, Severity: Warning, Object: health.Volume, Settles: recovering,
		Together: true, Ended: "no pack has a weaker scheme than its volume any longer"},
	{Code: "parent-weaker", System: Volumes, Severity: Warning, Object: health.Volume, Settles: recovering,
		Together: true, Ended: "no clone has a parent with less redundancy any longer"},
	{Code: "packing-stalled", System: Volumes, Severity: Warning, Object: health.Volume, Settles: 10 * time.Minute,
		Together: true, Ended: "packing is no longer stalled"},
	{Code: "no-room", System: Volumes, Severity: Error, Object: health.Volume, Ended: "writes are no longer waiting for free space"},
	{Code: "requests-wait", System: Volumes, Severity: Error, Object: health.Volume, Ended: "requests are no longer stalled"},
	{Code: "quota-reached", System: Volumes, Severity: Warning, Object: health.Folder, Ended: "{is|are} no longer limited by the quota"},
	{Code: "tenant-limit-reached", System: Volumes, Severity: Warning, Object: health.Folder, Ended: "{has|have} stopped exceeding the tenant limits"},
	{Code: "quota-set", System: Volumes, Object: health.Folder, Hourly: many},
	{Code: "mirror-changed", System: Volumes, Object: health.Mirror, Hourly: many},
	{Code: "mirror-role-changed", System: Volumes, Object: health.Mirror, Hourly: many},
	{Code: "mirror-failed", System: Volumes, Severity: Warning, Object: health.Mirror, Ended: "{is|are} no longer failing"},
	{Code: "mirror-incomplete", System: Volumes, Severity: Warning, Object: health.Mirror, Ended: "{is|are} no longer incomplete"},
	{Code: "mirror-initializing", System: Volumes, Severity: Warning, Object: health.Mirror, Ended: "{is|are} no longer initializing"},
	{Code: "mirror-not-encrypted", System: Volumes, Severity: Warning, Object: health.Mirror, Ended: "the peer's encryption is no longer reported"},
	{Code: "mirror-lagging", System: Volumes, Severity: Warning, Object: health.Mirror, Ended: "{is|are} no longer lagging"},
	{Code: "mirror-two-primaries", System: Volumes, Severity: Error, Object: health.Mirror, Ended: "{is|are} no longer primary at both sites"},
	{Code: "mirror-split-brain", System: Volumes, Severity: Error, Object: health.Mirror, Ended: "{is|are} no longer in split brain"},
	{Code: "scrub-finished", System: Volumes, Object: health.Volume, Hourly: few},
	{Code: "scrub-overdue", System: Volumes, Severity: Warning, Ended: "scrubbing is no longer overdue"},
	{Code: "replicas-diverged", System: Volumes, Severity: Error, Object: health.Volume, Ended: "{has|have} no diverged blocks left"},
	{Code: "divergence-found", System: Volumes, Severity: Warning, Object: health.Volume, Hourly: many},
	{Code: "divergence-resolved", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "torn-blocks-kept", System: Volumes, Severity: Warning, Object: health.Volume, Ended: "the kept blocks were acknowledged"},
	{Code: "data-lost", System: Volumes, Severity: Error, Object: health.Volume},
	{Code: "blocks-lost", System: Volumes, Severity: Error, Object: health.Volume, Ended: "the lost data was overwritten, deleted or acknowledged"},
	{Code: "chunks-unrecorded", System: Volumes, Severity: Error, Object: health.Volume, Ended: "the lost chunks were deleted or acknowledged"},
	{Code: "writes-lost", System: Volumes, Severity: Warning, Object: health.Volume, Ended: "the possible loss of writes was acknowledged"},
	{Code: "client-refused", System: Volumes, Severity: Warning, Object: health.Volume, Ended: "no client is refused any more"},
	{Code: "recovery-uncertain", System: Volumes, Severity: Error, Object: health.Volume, Settles: recovering, Ended: "{is|are} no longer kept closed"},
	{Code: "volume-doubtful", System: Volumes, Severity: Warning, Object: health.Volume, Ended: "{is|are} no longer doubtful"},
	{Code: "loss-acknowledged", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "volume-created", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "volume-changed", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "volume-removed", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "trash-restored", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "trash-purged", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "trash-expired", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "trash-evicted", System: Volumes, Severity: Warning, Object: health.Volume, Hourly: many},
	{Code: "volume-attached", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "volume-detached", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "file-removed", System: Volumes, Object: health.File, Hourly: many},
	{Code: "snapshot-taken", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "snapshot-deleted", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "snapshot-switched", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "compaction-no-space", System: Volumes, Severity: Warning, Object: health.Volume, Settles: time.Minute,
		Ended: "compaction is no longer waiting for free space"},
	{Code: "merge-stalled", System: Volumes, Severity: Warning, Object: health.Volume, Ended: "the merge of deleted snapshots is no longer stalled"},
	{Code: "snapshot-scheduled", System: Volumes},
	{Code: "snapshot-failed", System: Volumes, Severity: Warning, Object: health.Volume, Hourly: few},
	{Code: "backup-configured", System: Volumes, Hourly: many},
	{Code: "backup-created", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "backup-damaged", System: Volumes, Severity: Warning, Object: health.Volume, Ended: "the last backup is no longer damaged or missing"},
	{Code: "backup-error", System: Volumes, Severity: Warning, Object: health.Volume, Hourly: few},
	{Code: "backup-failed", System: Volumes, Severity: Warning, Object: health.Volume, Settles: retrying, Ended: "the scheduled backup is no longer failing"},
	{Code: "backup-late", System: Volumes, Severity: Warning, Object: health.Volume, Ended: "{is|are} no longer overdue for a backup"},
	{Code: "backup-locks-expiring", System: Volumes, Severity: Warning, Object: health.BackupRepository, Ended: "the object locks are no longer expiring"},
	{Code: "backup-manual-failed", System: Volumes, Severity: Warning, Object: health.Volume, Settles: retrying,
		Ended: "the failed manual backup is no longer reported"},
	{Code: "backup-not-locked", System: Volumes, Severity: Warning, Object: health.BackupRepository, Ended: "object locks are confirmed or no longer expected"},
	{Code: "backup-not-resumed", System: Volumes, Severity: Warning, Object: health.Volume, Ended: "the backups have resumed, or the warning was dismissed"},
	{Code: "backup-prune-failed", System: Volumes, Severity: Warning, Object: health.BackupRepository, Settles: retrying, Ended: "pruning is no longer failing"},
	{Code: "backup-repository-damaged", System: Volumes, Severity: Warning, Object: health.BackupRepository, Ended: "the damage is no longer reported"},
	{Code: "backup-selection", System: Volumes, Severity: Warning, Object: health.BackupSchedule, Settles: retrying, Ended: "the selection is valid again"},
	{Code: "backup-task-failed", System: Volumes, Severity: Warning, Object: health.Volume, Settles: retrying,
		Ended: "the failed backup task is no longer reported"},
	{Code: "backup-verify-failed", System: Volumes, Severity: Warning, Object: health.BackupRepository, Settles: retrying,
		Ended: "verification is no longer failing"},
	{Code: "job-stalled", System: Volumes, Severity: Warning, Settles: retrying, Ended: "background jobs are no longer stalled"},
	{Code: "jobs-no-worker", System: Volumes, Severity: Warning, Settles: time.Minute, Ended: "background jobs are no longer waiting for a host"},
	{Code: "writes-not-durable", System: Volumes, Severity: Warning, Object: health.Volume, Settles: recovering,
		Ended: "no longer {has|have} an unsafe write cache"},
	{Code: "front-end-gone", System: Volumes, Severity: Warning, Object: health.Volume, Settles: recovering, Ended: "{is|are} no longer waiting " +
		"for a front end"},

	{Code: "target-down", System: Serving, Severity: Error, Object: health.Target, Settles: restart, Ended: "{is|are} available again"},
	{Code: "target-portal-down", System: Serving, Severity: Warning, Object: health.Target, Settles: restart, Ended: "all portals are up again"},
	{Code: "target-standby-down", System: Serving, Severity: Warning, Object: health.Target, Settles: restart, Ended: "all standby paths work again"},
	{Code: "target-no-active-path", System: Serving, Severity: Warning, Object: health.Target, Settles: restart, Ended: "all initiators have an active path"},
	{Code: "target-no-failover", System: Serving, Severity: Warning, Object: health.Target, Settles: restart, Ended: "it can fail over between all of its hosts"},
	{Code: "target-changed", System: Serving, Object: health.Target, Hourly: many},
	{Code: "targetd-too-old", System: Serving, Severity: Warning, Object: health.Host, Settles: restart, Ended: "no targetd is too old for the LUNs any longer"},
	{Code: "targetd-started", System: Serving, Object: health.Host, Hourly: many},
	{Code: "targetd-stopped", System: Serving, Object: health.Host, Hourly: many},
	{Code: "ha-node-changed", System: Serving, Object: health.Host},
	{Code: "ha-resource-changed", System: Serving, Object: health.Resource, Hourly: many},
	{Code: "ha-node-silent", System: Serving, Severity: Warning, Object: health.Host, Settles: 3 * time.Second, Ended: "{is|are} up again"},
	{Code: "ha-node-isolated", System: Serving, Severity: Warning, Object: health.Host, Ended: "{has|have} network connectivity again"},
	{Code: "ha-network-silent", System: Serving, Severity: Warning, Object: health.Host, Settles: restart, Ended: "{gets|get} responses again"},
	{Code: "ha-no-failover", System: Serving, Severity: Warning, Object: health.Resource, Settles: restart, Ended: "can fail over again"},
	{Code: "ha-address-down", System: Serving, Severity: Warning, Object: health.Resource, Settles: restart, Ended: "no longer {lacks|lack} an address"},
	{Code: "ha-address-conflict", System: Serving, Severity: Warning, Object: health.Resource, Ended: "no longer {has|have} an address conflict"},
	{Code: "ha-node-unapproved", System: Serving, Severity: Warning, Object: health.Host, Ended: "{is|are} no longer awaiting approval"},
	{Code: "ha-volume-shared", System: Serving, Severity: Warning, Object: health.Resource, Ended: "{is|are} no longer sharing a volume"},
	{Code: "ha-resource-placed", System: Serving, Object: health.Resource},
	{Code: "ha-resource-moved", System: Serving, Object: health.Resource},
	{Code: "ha-move-failed", System: Serving, Severity: Warning, Object: health.Resource},
	{Code: "ha-failover", System: Serving, Severity: Warning, Object: health.Resource},
	{Code: "ha-waits", System: Serving, Severity: Warning},
	{Code: "ha-resource-retried", System: Serving, Object: health.Resource},
	{Code: "ha-resource-broken", System: Serving, Severity: Error, Object: health.Resource, Ended: "{is|are} no longer broken"},
	{Code: "ha-resource-waiting", System: Serving, Severity: Error, Object: health.Resource, Settles: restart, Ended: "{has|have} been assigned to a node"},
	{Code: "host-duplicate", System: Serving, Severity: Warning, Object: health.Host, Ended: "the duplicate is no longer running"},

	{Code: "node-joined", System: Trust, Object: health.Host, Hourly: many},
	{Code: "node-revoked", System: Trust, Object: health.Host},
	{Code: "node-refused", System: Trust, Severity: Warning, Object: health.Host, Hourly: few},
	{Code: "token-made", System: Trust, Hourly: many},
	{Code: "token-revoked", System: Trust, Hourly: many},
	{Code: "api-token-created", System: Trust, Hourly: many},
	{Code: "api-token-revoked", System: Trust, Hourly: many},
	{Code: "mirror-peer-changed", System: Trust, Hourly: many},
	{Code: "console-access", System: Trust, Hourly: many},
	{Code: "protection-changed", System: Trust},
	{Code: "certificate-expires", System: Trust, Severity: Warning, Object: health.Host, Ended: "the certificate was renewed or is no longer in use"},
	{Code: "console-certificate", System: Trust, Severity: Warning, Object: health.Host, Settles: time.Minute, Ended: "{has|have} a valid console certificate"},
	{Code: "nbd-certificate", System: Trust, Severity: Warning, Object: health.Host, Settles: time.Minute,
		HiddenBy: []string{"nbd-certificate-invalid"}, Ended: "{has|have} a valid NBD certificate"},
	{Code: "nbd-certificate-invalid", System: Trust, Severity: Error, Object: health.Host, Settles: time.Minute,
		Ended: "{accepts|accept} NBD clients with TLS again"},
	{Code: "disk-key-diverged", System: Trust, Severity: Warning, Object: health.Host, Ended: "the disk key no longer differs from the cluster's"},
	{Code: "disk-key-outdated", System: Trust, Severity: Warning, Object: health.Host, Settles: 10 * time.Minute, Ended: "{has|have} the current disk key"},
	{Code: "disk-key-rotation", System: Trust, Severity: Warning, Object: health.Host, Settles: 10 * time.Minute, Ended: "the disk key rotation is complete"},
	{Code: "disk-key-mismatch", System: Trust, Severity: Warning, Object: health.Host, Ended: "the disk key opens all disks again"},
	{Code: "disk-key-unusable", System: Trust, Severity: Warning, Object: health.Host, Settles: time.Minute, Ended: "the disk key is available again"},
	{Code: "node-duplicate", System: Trust, Severity: Warning, Object: health.Host, Ended: "the duplicate is no longer running"},
	{Code: "credential-expires", System: Trust, Severity: Warning, Ended: "the credential was replaced or revoked"},
	{Code: "authority-expires", System: Trust, Severity: Warning, Ended: "the certificate authority was replaced"},
	{Code: "authority-change", System: Trust, Severity: Info, Ended: "the CA rotation is complete"},

	{Code: "client-unreachable", System: Network, Severity: Warning, Object: health.Host, Ended: "{reaches|reach} the chunk servers again"},
	{Code: "chunk-server-unreachable", System: Network, Severity: Error, Object: health.ChunkServer, Ended: "the data port is no longer blocked"},
	{Code: "network-slow", System: Network, Severity: Warning, Object: health.Host, Ended: "the network latency is back to normal"},
	{Code: "link-slow", System: Network, Severity: Warning, Object: health.Host, Ended: "the link speed is back to normal"},
	{Code: "clock-wrong", System: Network, Severity: Warning, Object: health.Host, Settles: 2 * time.Second, Ended: "the clock is synchronized again"},
	{Code: "outside-network", System: Network, Severity: Warning, Object: health.ChunkServer, Ended: "{is|are} within the configured networks again"},

	{Code: "setting-changed", System: Settings},
	{Code: "license-changed", System: Settings, Hourly: many},
	{Code: "limit-near", System: Settings, Severity: Warning, Settles: time.Minute, HiddenBy: []string{"quota-reached"}, Ended: "less than 90% is in use"},
	{Code: "service-down", System: Settings, Severity: Warning, Object: health.Service, Settles: time.Minute,
		Ended: "{is|are} running again, or no longer configured"},
	{Code: "license-limit", System: Settings, Severity: Warning, Ended: "the license no longer limits the cluster"},
	{Code: "delivery-failing", System: Settings, Severity: Warning, Settles: time.Minute, Ended: "events are being delivered again"},
	{Code: "delivery-rejected", System: Settings, Severity: Warning, Ended: "the rejected events are no longer reported"},
	{Code: "delivery-unequal", System: Settings, Severity: Warning, Object: health.MetadataServer,
		Settles: 10 * time.Minute, Ended: "{has|have} the same event receivers as the other metadata servers"},
}

var byCode = func() map[string]Kind {
	out := map[string]Kind{}
	for _, k := range Kinds {
		out[k.Code] = k
	}
	return out
}()

// IsCondition tells whether the events say that a condition begins and ends.
func (k Kind) IsCondition() bool { return k.Ended != "" }

// KindOf returns the row of a code. An unknown one, as an earlier version may have left it in the
// log, gets a row that says little.
func KindOf(code string) Kind {
	if k, known := byCode[code]; known {
		return k
	}
	return Kind{Code: code, System: Metadata, Severity: Warning, Ended: "the condition has cleared"}
}
