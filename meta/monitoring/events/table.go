package events

import (
	"pstorage/internal/catalog"
	"pstorage/meta/monitoring/health"
)

// Parts of the cluster, as events name them. The first two are the guide's.
const (
	Journal  = catalog.Journal
	Metadata = catalog.Metadata
	Volumes  = catalog.Volumes
	Serving  = catalog.Serving
	Trust    = catalog.Trust
	Network  = catalog.Network
	Settings = catalog.Settings
)

// Systems lists the parts of the cluster.
var Systems = []string{Journal, Metadata, Volumes, Serving, Trust, Network, Settings}

// Kind is what events with one code have in common.
type Kind struct {
	Code     string
	System   string
	Severity Severity // of most; a condition can escalate (catalog.Event.LevelAt)
	Object   string   // kind of the objects, unless a condition names it
	// Hourly bounds the lines of an hour, so that a script or an intruder cannot push everything
	// else out of the log; 0: there is no bound.
	Hourly int
	// Retried occurrences are failures of work that is repeated every minute. If they persist, they
	// are an Error once an hour.
	Retried bool

	catalog.Event // of conditions only
}

// Bounds of an hour: for what administrators and their scripts do, and for what anybody can cause.
const (
	many = 100
	few  = 10
)

// Kinds has all events: those of the catalog's conditions, and the others.
var Kinds = append(conditionKinds(), occurrences...)

var severities = map[catalog.Level]Severity{catalog.Info: Info, catalog.Warn: Warning, catalog.Error: Error}

func conditionKinds() (all []Kind) {
	for _, row := range catalog.Rows() {
		if row.Event.Ended != "" {
			all = append(all, Kind{Code: row.Code, System: row.System, Severity: severities[row.Event.Level], Event: row.Event})
		}
	}
	return all
}

// occurrences are the events of a single moment. docs/reference/events.md explains them to
// administrators.
var occurrences = []Kind{
	{Code: "leader-changed", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-server-resync", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-server-demoted", System: Journal, Severity: Warning, Object: health.MetadataServer},
	{Code: "metadata-server-added", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-server-removed", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-server-started", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-server-stopped", System: Journal, Object: health.MetadataServer},
	{Code: "metadata-upgraded", System: Journal},
	{Code: "recovery-accepted", System: Journal},

	{Code: "cluster-filled", System: Metadata},
	{Code: "replication-started", System: Metadata},
	{Code: "replication-completed", System: Metadata},
	{Code: "allocation-failed", System: Metadata, Severity: Warning, Object: health.Volume, Hourly: few},
	{Code: "host-changed", System: Metadata, Object: health.Host, Hourly: many},
	{Code: "host-removed", System: Metadata, Object: health.Host},
	{Code: "chunk-server-added", System: Metadata, Object: health.ChunkServer},
	{Code: "chunk-server-releasing", System: Metadata, Object: health.ChunkServer},
	{Code: "chunk-server-removed", System: Metadata, Object: health.ChunkServer},
	{Code: "chunk-server-started", System: Metadata, Object: health.ChunkServer},
	{Code: "chunk-server-stopped", System: Metadata, Object: health.ChunkServer},
	{Code: "chunk-server-error", System: Metadata, Severity: Warning, Object: health.ChunkServer, Hourly: many},
	{Code: "disk-acknowledged", System: Metadata, Object: health.Disk, Hourly: many},

	{Code: "quota-set", System: Volumes, Object: health.Folder, Hourly: many},
	{Code: "mirror-changed", System: Volumes, Object: health.Mirror, Hourly: many},
	{Code: "mirror-role-changed", System: Volumes, Object: health.Mirror, Hourly: many},
	{Code: "scrub-finished", System: Volumes, Object: health.Volume, Hourly: few},
	{Code: "divergence-found", System: Volumes, Severity: Warning, Object: health.Volume, Hourly: many},
	{Code: "divergence-resolved", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "data-lost", System: Volumes, Severity: Error, Object: health.Volume},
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
	{Code: "snapshot-scheduled", System: Volumes},
	{Code: "snapshot-failed", System: Volumes, Severity: Warning, Object: health.Volume, Hourly: few, Retried: true},
	{Code: "backup-configured", System: Volumes, Hourly: many},
	{Code: "backup-created", System: Volumes, Object: health.Volume, Hourly: many},
	{Code: "backup-error", System: Volumes, Severity: Warning, Object: health.Volume, Hourly: few},

	{Code: "target-changed", System: Serving, Object: health.Target, Hourly: many},
	{Code: "targetd-started", System: Serving, Object: health.Host, Hourly: many},
	{Code: "targetd-stopped", System: Serving, Object: health.Host, Hourly: many},
	{Code: "ha-node-changed", System: Serving, Object: health.Host},
	{Code: "ha-resource-changed", System: Serving, Object: health.Resource, Hourly: many},
	{Code: "ha-resource-placed", System: Serving, Object: health.Resource},
	{Code: "ha-resource-moved", System: Serving, Object: health.Resource},
	{Code: "ha-move-failed", System: Serving, Severity: Warning, Object: health.Resource},
	{Code: "ha-failover", System: Serving, Severity: Warning, Object: health.Resource},
	{Code: "ha-waits", System: Serving, Severity: Warning},
	{Code: "ha-resource-retried", System: Serving, Object: health.Resource},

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

	{Code: "setting-changed", System: Settings},
	{Code: "license-changed", System: Settings, Hourly: many},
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
