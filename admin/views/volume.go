package views

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"pstorage/admin/attr"
	"pstorage/admin/size"
	"pstorage/internal/catalog"
	"pstorage/meta/metapb"
)

// Quota limits the total size of all volumes below a directory.
type Quota struct {
	Folder string `json:"folder"` // "/" is the whole cluster
	Limit  uint64 `json:"limit"`
	Used   uint64 `json:"used"` // may exceed a limit that was set later
}

func newQuota(q *metapb.Quota) Quota { return Quota{q.GetPath(), q.GetLimit(), q.GetUsed()} }

// String returns the quota as text.
func (q Quota) String() string {
	return fmt.Sprintf("%s of %s used in %s", size.Format(q.Used), size.Format(q.Limit), q.Folder)
}

// Volume is the view of a file or a directory of the cluster.
type Volume struct {
	Name          string      `json:"name"`
	Directory     bool        `json:"directory,omitempty"`
	ID            uint64      `json:"id,omitempty"`
	UUID          string      `json:"uuid,omitempty"` // unlike ID, it stays the same after a rollback
	Revision      uint64      `json:"-"`              // for admin.Condition
	Labels        Labels      `json:"labels,omitempty"`
	Size          uint64      `json:"size"`
	Allocated     uint64      `json:"allocated"`                   // bytes in the chunks that were written to, before replication
	Earlier       uint64      `json:"allocated_earlier,omitempty"` // likewise, of the states before rollbacks, which it and its snapshots read
	Status        string      `json:"status,omitempty"`            // as State returns it; absent for directories and links
	attr.View                 // effective attributes
	Chunks        uint64      `json:"chunks"`
	Degraded      uint64      `json:"degraded_chunks"`
	Blocked       uint64      `json:"blocked_chunks"`
	Offline       uint64      `json:"offline_chunks"`
	Losses        uint64      `json:"losses,omitempty"` // how often a chunk has lost writes that were not flushed
	Lost          uint64      `json:"lost_blocks,omitempty"`
	Waiting       uint64      `json:"waiting,omitempty"` // requests that wait for space in the cluster
	Epoch         uint64      `json:"epoch"`
	Holder        string      `json:"holder,omitempty"`
	HolderHost    string      `json:"holder_host,omitempty"`
	Snapshots     uint64      `json:"snapshots,omitempty"` // includes snapshots that are being deleted
	SnapshotCount uint64      `json:"snapshot_count"`
	Clean         bool        `json:"clean"`
	Parent        string      `json:"over,omitempty"`     // the snapshot from which it reads what was not written since
	CloneOf       string      `json:"clone_of,omitempty"` // the same if that snapshot belongs to another volume
	Flattening    bool        `json:"flattening,omitempty"`
	Link          string      `json:"link,omitempty"` // of a symbolic link, which is no volume: its target
	Schedule      *Schedule   `json:"snapshot_schedule,omitempty"`
	LastBackup    *LastBackup `json:"last_backup,omitempty"`
	Import        *Import     `json:"import,omitempty"`
	Packing       *Packing    `json:"packing,omitempty"` // absent without erasure coding and compression
	Quotas        []Quota     `json:"quotas,omitempty"`  // quotas that apply to it, the nearest first
	Created       int64       `json:"created_unix,omitempty"`
	CreatedAt     time.Time   `json:"created,omitzero"`
	Dates                     // of the last verification
	// Conditions are the volume's problems, the gravest first.
	Conditions []Condition `json:"conditions,omitempty"`
}

// NewVolume converts a file to its view.
func NewVolume(f *metapb.FileInfo) Volume {
	view := Volume{
		Name: strings.TrimPrefix(f.GetPath(), "/"), Directory: f.GetDirectory(), ID: f.GetId(), Size: f.GetSize(),
		View:   attr.NewView(f.GetEffective()),
		Chunks: f.GetChunks(), Degraded: f.GetDegradedChunks(), Blocked: f.GetUnwritableChunks(), Offline: f.GetLostChunks(),
		Losses: f.GetLosses(), Lost: f.GetLostBlocks(), Waiting: f.GetWaiting(),
		Epoch: f.GetEpoch(), Holder: f.GetHolder(), HolderHost: f.GetHolderHost(), Clean: f.GetClean(), Created: f.GetCreatedUnix(),
		Snapshots:  max(f.GetSnapshots(), uint64(max(len(f.GetLayers()), 1)-1)),
		Flattening: f.GetFlattening(), Link: f.GetLink(), Revision: f.GetRevision(), Packing: newVolumePacking(f),
		Dates: newDates(f.GetVerifiedUnix(), f.GetNeverVerified()), CreatedAt: Time(f.GetCreatedUnix()),
		Allocated: min(f.GetChunks()*f.GetEffective().GetChunkSize(), f.GetSize()),
		Earlier:   f.GetEarlierChunks() * f.GetEffective().GetChunkSize(),
	}
	if o := f.GetParent(); o != nil {
		if view.Parent = strings.TrimPrefix(o.GetPath(), "/"); o.GetName() != "" { // the snapshot behind a clone of a volume has none
			view.Parent += "@" + o.GetName()
		}
		if o.GetPath() != f.GetPath() { // otherwise it was switched to a snapshot of its own
			view.CloneOf = view.Parent
		}
	}
	if view.Labels = f.GetLabels(); len(f.GetUuid()) > 0 {
		view.UUID = UUIDText(f.GetUuid())
	}
	view.Conditions = newConditions(f.GetConditions())
	view.Quotas = Map(f.GetQuotas(), newQuota)
	if i := f.GetIncoming(); i != nil {
		view.Import = new(NewImport(i))
	}
	view.LastBackup = newLastBackup(f.GetLastBackup())
	if s := f.GetSchedule(); s != nil {
		view.Schedule = &Schedule{s.GetHourly(), s.GetDaily(), s.GetWeekly()}
	}
	view.SnapshotCount = view.Snapshots
	if view.Link == "" {
		view.Status = view.State()
	}
	return view
}

// Used returns the bytes in the chunks of the volume and its snapshots, up to its size. Unlike
// Allocated, it does not start from zero after a rollback.
func (v Volume) Used() uint64 { return min(v.Allocated+v.Earlier, v.Size) }

// UsedChunks counts the chunks of the volume and its snapshots.
func (v Volume) UsedChunks() uint64 { return v.Chunks + v.Earlier/max(v.ChunkSize, 1) }

// Schedule says how many automatic snapshots are kept.
type Schedule struct {
	Hourly uint32 `json:"hourly"`
	Daily  uint32 `json:"daily"`
	Weekly uint32 `json:"weekly"`
}

// String returns the schedule as the command takes it.
func (s *Schedule) String() string {
	if s == nil {
		return "none"
	}
	var words []string
	for i, n := range []uint32{s.Hourly, s.Daily, s.Weekly} {
		if n > 0 {
			words = append(words, fmt.Sprintf("%s=%d", []string{"hourly", "daily", "weekly"}[i], n))
		}
	}
	return strings.Join(words, " ")
}

// Import is an unfinished import into a volume. Until it has ended, the volume cannot be used.
type Import struct {
	Snapshot string `json:"snapshot_uuid"`
	Base     string `json:"base_uuid"` // zeros: a full import
	Upto     uint64 `json:"upto"`      // everything before this offset is imported and durable

	// Contents and BaseContents are as in ExportFile.
	Contents     string `json:"contents_uuid,omitempty"`
	BaseContents string `json:"base_contents_uuid,omitempty"`
}

// NewImport converts an unfinished import to its view.
func NewImport(i *metapb.Incoming) Import {
	view := Import{Snapshot: UUIDText(i.GetSnapshot()), Base: UUIDText(i.GetBase()), Upto: i.GetUpto()}
	if id := optionalUUID(i.GetSnapshotUuid()); id != "" {
		view.Snapshot, view.Contents = id, view.Snapshot
	}
	if id := optionalUUID(i.GetBaseUuid()); id != "" {
		view.Base, view.BaseContents = id, view.Base
	}
	return view
}

// State returns one word for the volume's gravest problem.
func (v Volume) State() string {
	switch {
	case v.Directory:
		return ""
	case v.Import != nil:
		return "importing"
	case v.Offline == 0 && (v.Lost > 0 || v.reports(catalog.ChunksUnrecorded)) && v.is("failure"):
		return "damaged"
	case v.Offline > 0 || v.is("failure"):
		return "offline"
	case v.Blocked > 0 || v.is("blocked"):
		return "blocked"
	case v.Degraded == 0 && v.reports(catalog.VolumeDoubtful):
		return "doubtful"
	case v.Degraded > 0 || v.is("degraded"):
		return "degraded"
	case v.is("unknown"):
		return "unknown"
	}
	return "healthy"
}

func (v Volume) reports(code catalog.Code) bool {
	return slices.ContainsFunc(v.Conditions, func(c Condition) bool { return c.Is(code) })
}

// is reports whether the volume's gravest condition has this severity.
func (v Volume) is(severity string) bool {
	return len(v.Conditions) > 0 && v.Conditions[0].Severity == severity
}

// User returns the host that uses the volume, as ls names it; empty: none does.
func (v Volume) User() string {
	if v.Holder == "" {
		return ""
	}
	return cmp.Or(v.HolderHost, v.Holder)
}
