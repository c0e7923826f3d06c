package events

import (
	"time"

	"pstorage/meta/health"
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
	{Code: "metadata-server-down", System: Journal, Severity: Error, Object: health.MetadataServer, Settles: restart, Ended: "heard of again"},
	{Code: "metadata-server-lagging", System: Journal, Severity: Error, Object: health.MetadataServer, Settles: restart, Ended: "does not lag any more"},
	{Code: "metadata-disk-full", System: Journal, Severity: Warning, Object: health.MetadataServer, Settles: restart, Ended: "has enough free space again"},
	{Code: "metadata-server-resync", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-server-added", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-server-removed", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-server-started", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-server-stopped", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-upgraded", System: Journal},
	{Code: "metadata-server-duplicate", System: Journal, Severity: Warning, Object: health.MetadataServer, Ended: "the copy does not run any more"},
	{Code: "metadata-recovered", System: Journal, Severity: Error, Together: true, Ended: "what the recovered metadata lacked is known: volumes can be opened"},

	{Code: ClusterHealth, System: Metadata, Severity: Warning, Ended: "the cluster is healthy"},
	{Code: "cluster-filled", System: Metadata},
	{Code: "replication-started", System: Metadata},
	{Code: "replication-completed", System: Metadata},
	{Code: "allocation-failed", System: Metadata, Severity: Warning, Object: health.Volume, Hourly: few},
	{Code: "host-down", System: Metadata, Severity: Warning, Object: health.Host, Settles: 2 * time.Second, Ended: "heard of again"},
	{Code: "chunk-server-added", System: Metadata, Object: health.ChunkServer},
	{Code: "chunk-server-releasing", System: Metadata, Object: health.ChunkServer},
	{Code: "chunk-server-removed", System: Metadata, Object: health.ChunkServer},
	{Code: "chunk-server-started", System: Metadata, Object: health.ChunkServer},
	{Code: "chunk-server-stopped", System: Metadata, Object: health.ChunkServer},
	{Code: "chunk-server-error", System: Metadata, Severity: Warning, Object: health.ChunkServer, Hourly: many},
	{Code: "chunk-server-full", System: Metadata, Severity: Warning, Object: health.ChunkServer, Ended: "has room again"},
	{Code: "chunk-server-unused", System: Metadata, Severity: Info, Object: health.ChunkServer, Settles: 10 * time.Minute, Ended: "started"},
	{Code: "chunk-server-replaying", System: Metadata, Severity: Info, Object: health.ChunkServer, Settles: restart, Ended: "has replayed its write journal"},
	{Code: "chunk-server-down", System: Metadata, Severity: Warning, Object: health.ChunkServer,
		Settles: noticed, Becomes: "chunk-server-offline", Ended: "heard of again"},
	{Code: "chunk-server-offline", System: Metadata, Severity: Warning, Object: health.ChunkServer, Ended: "heard of again, or removed"},
	{Code: "chunk-server-unanswering", System: Metadata, Severity: Warning, Object: health.ChunkServer, Ended: "answers clients again"},
	{Code: "chunk-server-failing", System: Metadata, Severity: Error, Object: health.ChunkServer, Ended: "does not report failures any more"},
	{Code: "chunk-server-duplicate", System: Metadata, Severity: Warning, Object: health.ChunkServer, Ended: "the copy does not run any more"},
	{Code: "chunk-server-copied", System: Metadata, Severity: Warning, Object: health.ChunkServer, Ended: "it is clear which one counts"},
	{Code: "disk-smart", System: Metadata, Severity: Warning, Object: health.Disk, Ended: "S.M.A.R.T. does not warn any more, or the disk is gone"},
	{Code: "disk-slow", System: Metadata, Severity: Warning, Object: health.Disk, Ended: "is not slower than equal disks any more"},
	{Code: "recovery-stopped", System: Metadata, Severity: Error, Ended: "automatic recovery goes on"},
	{Code: "room-scarce", System: Metadata, Severity: Warning, Ended: "there is enough room again"},
	{Code: "blocks-bad", System: Metadata, Severity: Warning, Ended: "there are good copies of all blocks again"},

	{Code: "chunks-offline", System: Volumes, Severity: Error, Object: health.Volume, Settles: recovering, Together: true, Ended: "all parts can be read again"},
	{Code: "chunks-blocked", System: Volumes, Severity: Error, Object: health.Volume, Settles: recovering,
		Together: true, Ended: "no part waits for copies any more"},
	{Code: "chunks-degraded", System: Volumes, Severity: Warning, Object: health.Volume, Settles: recovering,
		Together: true, Ended: "all parts have their copies again"},
	{Code: "placement", System: Volumes, Severity: Warning, Object: health.Volume, Settles: recovering,
		Together: true, Ended: "new parts get all their copies again"},
	{Code: "no-room", System: Volumes, Severity: Error, Object: health.Volume, Ended: "no writes wait for room any more"},
	{Code: "requests-wait", System: Volumes, Severity: Error, Object: health.Volume, Ended: "no requests wait any more"},
	{Code: "quota-reached", System: Volumes, Severity: Warning, Object: health.Folder, Ended: "the quota is not in the way any more"},
	{Code: "quota-set", System: Volumes, Object: health.Folder, Hourly: many},
	{Code: "data-lost", System: Volumes, Severity: Error, Object: health.Volume},
	{Code: "volume-created", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "volume-changed", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "volume-removed", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "file-removed", System: Volumes, Object: health.File, Hourly: many},
	{Code: "snapshot-taken", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "snapshot-deleted", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "snapshot-switched", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "snapshot-scheduled", System: Volumes},
	{Code: "snapshot-failed", System: Volumes, Severity: Warning, Object: health.Volume, Hourly: few},
	{Code: "front-end-gone", System: Volumes, Severity: Warning, Object: health.Volume, Settles: recovering, Ended: "nobody is waited for any more"},

	{Code: "target-down", System: Serving, Severity: Error, Object: health.Target, Settles: restart, Ended: "is served again"},
	{Code: "target-portal-down", System: Serving, Severity: Warning, Object: health.Target, Settles: restart, Ended: "all portals work again"},
	{Code: "target-changed", System: Serving, Object: health.Target, Hourly: many},
	{Code: "targetd-started", System: Serving, Object: health.Host, Hourly: many},
	{Code: "targetd-stopped", System: Serving, Object: health.Host, Hourly: many},
	{Code: "ha-node-changed", System: Serving, Object: health.Host},
	{Code: "ha-resource-changed", System: Serving, Object: health.Resource, Hourly: many},
	{Code: "ha-node-silent", System: Serving, Severity: Warning, Object: health.Host, Settles: 3 * time.Second, Ended: "heard of again"},
	{Code: "ha-node-isolated", System: Serving, Severity: Warning, Object: health.Host, Ended: "is answered again in its networks"},
	{Code: "ha-node-unapproved", System: Serving, Severity: Warning, Object: health.Host, Ended: "needs no approval any more"},
	{Code: "ha-volume-shared", System: Serving, Severity: Warning, Object: health.Resource, Ended: "no longer shares a volume"},
	{Code: "ha-resource-placed", System: Serving, Object: health.Resource},
	{Code: "ha-resource-moved", System: Serving, Object: health.Resource},
	{Code: "ha-move-failed", System: Serving, Severity: Warning, Object: health.Resource},
	{Code: "ha-failover", System: Serving, Severity: Warning, Object: health.Resource},
	{Code: "ha-waits", System: Serving, Severity: Warning},
	{Code: "ha-resource-retried", System: Serving, Object: health.Resource},
	{Code: "ha-resource-broken", System: Serving, Severity: Error, Object: health.Resource, Ended: "may be served again"},
	{Code: "ha-resource-waiting", System: Serving, Severity: Error, Object: health.Resource, Settles: restart, Ended: "has a node again"},
	{Code: "host-duplicate", System: Serving, Severity: Warning, Object: health.Host, Ended: "the copy does not run any more"},

	{Code: "node-joined", System: Trust, Object: health.Host, Hourly: many},
	{Code: "node-revoked", System: Trust, Object: health.Host},
	{Code: "node-refused", System: Trust, Severity: Warning, Object: health.Host, Hourly: few},
	{Code: "token-made", System: Trust, Hourly: many},
	{Code: "token-revoked", System: Trust, Hourly: many},
	{Code: "console-access", System: Trust, Hourly: many},
	{Code: "protection-changed", System: Trust},
	{Code: "certificate-expires", System: Trust, Severity: Warning, Object: health.Host, Ended: "the certificate was renewed, or no daemon uses it any more"},
	{Code: "node-duplicate", System: Trust, Severity: Warning, Object: health.Host, Ended: "the copy does not run any more"},
	{Code: "authority-expires", System: Trust, Severity: Warning, Ended: "the certificate authority was replaced"},
	{Code: "authority-change", System: Trust, Severity: Info, Ended: "the certificate authority is replaced"},

	{Code: "client-unreachable", System: Network, Severity: Warning, Object: health.Host, Ended: "gets answers again"},
	{Code: "network-slow", System: Network, Severity: Warning, Object: health.Host, Ended: "the network is not slow any more"},
	{Code: "link-slow", System: Network, Severity: Warning, Object: health.Host, Ended: "the link is not slow any more"},
	{Code: "clock-wrong", System: Network, Severity: Warning, Object: health.Host, Settles: 2 * time.Second, Ended: "the clock is not wrong any more"},
	{Code: "outside-network", System: Network, Severity: Warning, Object: health.ChunkServer, Ended: "inside again"},

	{Code: "setting-changed", System: Settings},
	{Code: "license-changed", System: Settings, Hourly: many},
	{Code: "license-limit", System: Settings, Severity: Warning, Ended: "the license is not in the way any more"},
	{Code: "delivery-failing", System: Settings, Severity: Warning, Settles: time.Minute, Ended: "events are delivered again"},
	{Code: "delivery-unequal", System: Settings, Severity: Warning, Object: health.MetadataServer,
		Settles: 10 * time.Minute, Ended: "has the same receivers of events as the others"},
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
	return Kind{Code: code, System: Metadata, Severity: Warning, Ended: "has ended"}
}
