package fsm

import (
	"slices"
	"time"

	"pstorage/meta/fsm/fsmpb"
)

// TrashEntry describes what is in the trash.
type TrashEntry struct {
	Node      *fsmpb.Node
	Path      string // that it had
	Directory string // the nearest of its directories that still exists
	UUID      []byte
	Snapshots int
	// InPlace is the file of the volume whose rollback can be undone with the entry, or 0.
	InPlace uint64
}

// TrashDeadline returns the time of the request clock at which an entry expires.
func TrashDeadline(t *fsmpb.Trash) time.Duration {
	return time.Duration(t.Deleted.GetClock()) + time.Duration(t.Seconds)*time.Second
}

// TrashTotals counts the entries of the trash, and the bytes that they had allocated.
func (v *View) TrashTotals() (entries, bytes uint64) {
	return v.counter(sumTrash), v.counter(sumTrashBytes)
}

// EachTrashed calls yield for the entries with IDs above after, the oldest first, until it returns
// false.
func (v *View) EachTrashed(after uint64, yield func(file uint64, n *fsmpb.Node) bool) {
	v.cacheDirectories()
	c := v.index.Cursor()
	for key, file := c.Seek([]byte(aliasKey(trashEntryAlias, nodeKey(after)))); key != nil && key[0] == trashEntryAlias; key, file = c.Next() {
		if id := number(file); number(key[1:]) > after && !yield(id, v.node(id)) {
			return
		}
	}
}

// Trashed returns an entry by its ID.
func (v *View) Trashed(entry uint64) (TrashEntry, error) {
	id, n, err := v.trashed(entry)
	if err != nil {
		return TrashEntry{}, err
	}
	return v.DescribeTrashed(id, n), nil
}

// DescribeTrashed describes a file that is in the trash.
func (v *View) DescribeTrashed(file uint64, n *fsmpb.Node) TrashEntry {
	e := TrashEntry{Node: n, Path: v.formerPath(n), Directory: v.pathOf(n.Parent), UUID: v.ownUUID(file, n),
		Snapshots: len(slices.DeleteFunc(shown(v.volumeSnapshots(file)), v.isSystem)), InPlace: v.inPlace(n)}
	if id, volume := v.rolledBackVolume(n); id != 0 {
		e.UUID = v.ownUUID(id, volume)
	}
	return e
}

// IsPurgeable reports whether a file in the trash can be purged now.
func (v *View) IsPurgeable(file uint64, n *fsmpb.Node) bool { return v.isPurgeable(file, n) }

// FilesFreedWith returns the files that may lose data when a file in the trash is purged: its own,
// and those of the deleted snapshots that it reads from.
func (v *View) FilesFreedWith(file uint64) []uint64 {
	files := v.statesOf(file)
	for _, state := range slices.Clone(files) {
		for _, s := range v.chain(v.parent(v.node(state))) {
			if !s.Deleting {
				break
			}
			files = append(files, s.File)
		}
	}
	slices.Sort(files)
	return slices.Compact(files)
}

// IsShrinking reports whether a file has layers that wait to be merged or emptied.
func (v *View) IsShrinking(file uint64) bool {
	return v.node(file).GetEmptying() || slices.ContainsFunc(v.snapshotsOf(file), func(s *fsmpb.Snapshot) bool { return !v.needed(s) })
}
