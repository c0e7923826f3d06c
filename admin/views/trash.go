package views

import (
	"strconv"
	"strings"
	"time"

	"pstorage/meta/metapb"
)

// Why something is in the trash.
const (
	TrashDeleted    = "deleted"
	TrashReplaced   = "replaced" // by a rename
	TrashRolledBack = "rolled-back"
)

// trashPrefix tells the ID of an entry from a name.
const trashPrefix = "trash-"

// TrashEntry is a deleted volume or file, or the state of a volume before a rollback.
type TrashEntry struct {
	ID   string `json:"id"`
	Name string `json:"name"` // that it had; it follows renames of directories
	// Directory is the nearest of its directories that was not deleted; empty: the root.
	Directory string `json:"directory"`
	UUID      string `json:"uuid"`
	Reason    string `json:"reason"`
	Size      uint64 `json:"size"`
	Allocated uint64 `json:"allocated"` // bytes of its chunks, which it may share with snapshots and clones
	Snapshots uint32 `json:"snapshot_count"`
	File      bool   `json:"file,omitempty"`   // it was created through a mount or as part of a ploop disk
	Target    string `json:"target,omitempty"` // of which it was a LUN
	// InPlace means that the volume still has the name, so that its rollback can be undone.
	InPlace bool `json:"in_place,omitempty"`
	// Lineage identifies the deleted directories below Directory, separated by slashes.
	Lineage string `json:"-"`

	Deleted   int64     `json:"deleted_unix"`
	DeletedAt time.Time `json:"deleted,omitzero"`
	Expires   int64     `json:"expires_unix"`
	ExpiresAt time.Time `json:"expires,omitzero"`
}

// NewTrashEntry converts an entry of the trash to its view.
func NewTrashEntry(e *metapb.TrashEntry) TrashEntry {
	reasons := map[metapb.TrashEntry_Reason]string{metapb.TrashEntry_DELETED: TrashDeleted, metapb.TrashEntry_REPLACED: TrashReplaced,
		metapb.TrashEntry_ROLLED_BACK: TrashRolledBack}
	return TrashEntry{ID: trashPrefix + strconv.FormatUint(e.GetId(), 10), Name: relative(e.GetPath()), Directory: relative(e.GetDirectory()),
		UUID: UUIDText(e.GetUuid()), Reason: reasons[e.GetReason()], Size: e.GetSize(), Allocated: e.GetAllocated(), Snapshots: e.GetSnapshots(),
		File: e.GetIsFile(), Target: e.GetTarget(), InPlace: e.GetInPlace(), Lineage: e.GetLineage(),
		Deleted: e.GetDeletedUnix(), DeletedAt: Time(e.GetDeletedUnix()), Expires: e.GetExpiresUnix(), ExpiresAt: Time(e.GetExpiresUnix())}
}

// ParseTrashID returns the number in the ID of an entry.
func ParseTrashID(id string) (number uint64, ok bool) {
	digits, prefixed := strings.CutPrefix(id, trashPrefix)
	number, err := strconv.ParseUint(digits, 10, 64)
	return number, prefixed && err == nil && number > 0
}

// RestoredEntry is an entry that has left the trash.
type RestoredEntry struct {
	ID string `json:"trash_id"`
	Volume
	// Guard is the NBD export that admits no client, if the volume needed one to stay restricted.
	Guard string `json:"guard,omitempty"`
}

// TrashTotals sums up the trash.
type TrashTotals struct {
	Entries   uint64 `json:"entries"`
	Allocated uint64 `json:"allocated"`
}

func newTrashTotals(s *metapb.StatusReply) *TrashTotals {
	if s.GetTrashEntries() == 0 {
		return nil
	}
	return &TrashTotals{s.GetTrashEntries(), s.GetTrashBytes()}
}
