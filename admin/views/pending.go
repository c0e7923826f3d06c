package views

import (
	"fmt"
	"strings"
	"time"

	"pstorage/internal/english"
	"pstorage/meta/metapb"
)

// Kinds of pending work.
const (
	PendingVolume   = "volume"   // a deleted volume whose data is still needed
	PendingSnapshot = "snapshot" // a deleted snapshot that clones still need
	PendingMerge    = "merge"    // levels of a volume that are being merged
)

// Pending is data that cannot be freed yet.
type Pending struct {
	Kind   string `json:"kind"`
	Name   string `json:"name"`   // VOLUME, or VOLUME@NAME for a snapshot
	Volume string `json:"volume"` // its name now, or when it was deleted

	Deleted   int64     `json:"deleted_unix,omitempty"`
	DeletedAt time.Time `json:"deleted,omitzero"`
	Allocated uint64    `json:"allocated"`                // bytes of its chunks, which a snapshot shares with its volume; 0 for a merge
	Clones    []string  `json:"clones,omitempty"`         // volumes that read from it
	Kept      []string  `json:"kept_snapshots,omitempty"` // UUIDs of the snapshots that outlive the volume

	Levels  uint32 `json:"levels,omitempty"`  // how many are merged into one
	Percent uint64 `json:"percent,omitempty"` // progress of the merge
	Blocked string `json:"blocked,omitempty"` // why the merge cannot continue
	// Reclaimable is how many bytes of each replica the merge of a single level frees.
	Reclaimable uint64 `json:"reclaimable,omitempty"`
}

// NewPending makes the views from a reply, deletions first.
func NewPending(r *metapb.ListPendingReply) []Pending {
	list := []Pending{}
	for _, d := range r.GetDeletions() {
		volume := relative(d.GetPath())
		p := Pending{Kind: PendingVolume, Name: volume, Volume: volume, Deleted: d.GetDeletedUnix(), DeletedAt: Time(d.GetDeletedUnix()),
			Allocated: d.GetAllocated(), Clones: Map(d.GetClones(), relative), Kept: Map(d.GetKept(), UUIDText)}
		if len(d.GetSnapshot()) > 0 {
			p.Kind, p.Name = PendingSnapshot, volume+"@"+d.GetName()
		}
		list = append(list, p)
	}
	for _, c := range r.GetConsolidations() {
		volume := relative(c.GetPath())
		list = append(list, Pending{Kind: PendingMerge, Name: volume, Volume: volume, Levels: c.GetMerged(),
			Percent: uint64(100 * float64(c.GetDone()) / float64(max(c.GetSize(), 1))), Blocked: c.GetBlocked(), Reclaimable: c.GetReclaimable()})
	}
	return list
}

func relative(path string) string { return strings.TrimPrefix(path, "/") }

// Reason says why the data is still there.
func (p Pending) Reason() string {
	switch {
	case p.Levels == 1 && p.Blocked != "":
		return "cannot compact a deleted snapshot: " + p.Blocked
	case p.Levels == 1:
		return fmt.Sprintf("compacting a deleted snapshot, %d%% done", p.Percent)
	case p.Blocked != "":
		return fmt.Sprintf("cannot merge %d levels: %s", p.Levels, p.Blocked)
	case p.Kind == PendingMerge:
		return fmt.Sprintf("merging %d levels, %d%% done", p.Levels, p.Percent)
	}
	var reasons []string
	if n := len(p.Clones); n > 0 {
		reasons = append(reasons, english.Agree(n, "needed by clone{|s} ")+firstFew(p.Clones))
	}
	if n := len(p.Kept); n > 0 {
		reasons = append(reasons, english.Agree(n, "kept for snapshot{|s} ")+firstFew(p.Kept))
	}
	return strings.Join(reasons, "; ")
}

// firstFew lists some names, and counts the others.
func firstFew(names []string) string {
	const shown = 3
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
}
