package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// # The trash
//
// A volume in the trash has lost its directory entry and its share of quotas, and nothing else. Its
// file is not retired, so it may be unclean: recovery takes it over, and rebuilds and scrubs it,
// like any other. Like a tombstone, it has the suffix DeletedSuffix, follows its directory, and
// keeps the placement that it had inherited. Purging it is a deferred deletion.
//
// What is in the trash never prevents a deletion. A volume whose only clones are there passes
// through the trash itself, with no retention time, and becomes a tombstone as soon as it is clean.
//
// See trash_rollback.go for the states that rollbacks replace.

const (
	// TrashLevel is the level of the attribute trash, and of the commands of the trash.
	TrashLevel = 13
	// MaxPurge is the most entries of one PurgeTrash.
	MaxPurge = 256
)

// lastTrashKey counts the entries of the trash. Part of the format.
var lastTrashKey = []byte("last-trash")

// MayTrash reports whether a command can move something to the trash, and so needs a Moment.
func MayTrash(c *fsmpb.Command) bool {
	switch c.Command.(type) {
	case *fsmpb.Command_Remove, *fsmpb.Command_RemoveName, *fsmpb.Command_Rename, *fsmpb.Command_Close, *fsmpb.Command_RemoveLun,
		*fsmpb.Command_DeleteTarget, *fsmpb.Command_SwitchSnapshot, *fsmpb.Command_RestoreTrash:
		return true
	}
	return c.GetChangeMirror().GetCommit() != nil || c.GetChangeMirror().GetBegin() != nil
}

// IsDeleted reports whether a node is a tombstone or in the trash.
func IsDeleted(n *fsmpb.Node) bool { return n.GetDeleted() != 0 || n.GetTrash() != nil }

// trashSeconds returns for how long the trash would keep a node; 0: not at all.
func (tx *txn) trashSeconds(id uint64, n *fsmpb.Node) uint32 {
	if n.GetRemoved() {
		return n.Unlinked.GetSeconds()
	}
	if n == nil || !isLinked(n) || tx.level() < TrashLevel || !tx.isWorthKeeping(id, n) {
		return 0
	}
	if seconds := tx.inherited(n.Own, n.Parent).Trash; seconds != metapb.TrashOff {
		return seconds
	}
	return 0
}

// isWorthKeeping is false for nodes without data of their own, and for incomplete new volumes.
func (tx *txn) isWorthKeeping(id uint64, n *fsmpb.Node) bool {
	switch {
	case n.Directory, n.Link != "", n.Disk != "":
		return false
	case n.Small != 0: // every change of a ploop disk replaces its descriptor
		return n.Size > 0 && (n.Name != descriptorName || tx.command.GetRename() == nil)
	}
	return n.Incoming == nil && charged(n) > 0 || tx.countSnapshots(id, n) > 0
}

// trashRecord returns the record with which a node that is being deleted goes to the trash, or nil.
func (tx *txn) trashRecord(id uint64, n *fsmpb.Node) *fsmpb.Trash {
	if n.Unlinked != nil {
		return n.Unlinked
	}
	seconds := tx.trashSeconds(id, n)
	if seconds == 0 && (n.Directory || !tx.hasTrashedClones(id)) {
		return nil
	}
	return newTrashRecord(tx, id, n, seconds)
}

func newTrashRecord(tx *txn, id uint64, n *fsmpb.Node, seconds uint32) *fsmpb.Trash {
	t := &fsmpb.Trash{Seconds: seconds, Name: n.Name, Own: n.Own, Exports: tx.restrictions(tx.pathOf(id))}
	if tx.command.GetRename() != nil || tx.command.GetSwitchSnapshot().GetRestored() != 0 {
		t.Reason = fsmpb.Trash_REPLACED
	}
	if l := tx.lunOn(id, n); l != nil {
		t.Target, t.Lun = n.Target, l
	}
	return t
}

// hasClones reports whether other volumes read from a volume, whether they are deleted or not.
func (tx *txn) hasClones(volume uint64) bool {
	return slices.ContainsFunc(tx.volumeSnapshots(volume), func(s *fsmpb.Snapshot) bool { return len(tx.cloneFiles(s)) > 0 })
}

// isOnlyInTrash reports whether a volume is in the trash, or is a tombstone that only the trash,
// a backup or a mirror needs.
func (tx *txn) isOnlyInTrash(volume uint64) bool {
	if n := tx.node(volume); n.GetDeleted() == 0 || tx.level() < TrashLevel {
		return n.GetTrash() != nil
	}
	return !slices.ContainsFunc(tx.volumeSnapshots(volume), func(s *fsmpb.Snapshot) bool {
		return !s.Deleting && !metapb.IsSystemSnapshot(s) || len(tx.clonesOf(s)) > 0
	})
}

// hasTrashedClones reports whether a volume that may be deleted has clones that stay. Those are in
// the trash, or are LUNs that are going there in the same command.
func (tx *txn) hasTrashedClones(volume uint64) bool {
	if tx.level() < TrashLevel {
		return false
	}
	stays := func(file uint64) bool {
		clone := tx.volumeOf(file)
		return tx.isOnlyInTrash(clone) || tx.trashSeconds(clone, tx.node(clone)) > 0 || tx.hasTrashedClones(clone)
	}
	return slices.ContainsFunc(tx.volumeSnapshots(volume), func(s *fsmpb.Snapshot) bool { return slices.ContainsFunc(tx.cloneFiles(s), stays) })
}

// moveToTrash takes a volume's name from it. A holder keeps the rest of its lease, so that the next
// one, after a restore, waits for that to end (R1).
func (tx *txn) moveToTrash(id uint64, t *fsmpb.Trash) {
	n := tx.node(id) // earlier steps of the command may have changed it
	policy := tx.policy(id, n)
	formerInitiatorTable{tx}.add(id, n)
	tx.unlink(n)
	if n.Unlinked != nil {
		n.Parent, t.Directories = tx.formerDirectory(t)
	}
	if t.Allocated = 0; n.Small != 0 {
		t.Allocated = n.Size
	}
	for _, file := range tx.statesOf(id) {
		t.Allocated += tx.allocated(file)
	}
	if n.Holder != nil {
		n.Holder.Revoked = true
	}
	t.Schedule, t.Attachments = n.Schedule, n.Attachments
	restrictFormerStates(tx, id, t)
	n.Schedule, n.Attachments, n.Target, n.Flattening, n.Removed, n.Unlinked = nil, nil, "", false, false, nil
	tx.delete(tx.reservations, nodeKey(id))
	tx.putTrashed(id, n, t, policy)
	tx.moveRetired(id, n)
	if t.Seconds == 0 && tx.isPurgeable(id, n) {
		tx.purge(id, n)
	}
}

// putTrashed stores a node as the newest entry of the trash.
func (tx *txn) putTrashed(id uint64, n *fsmpb.Node, t *fsmpb.Trash, p Policy) {
	t.Id, t.Deleted = tx.count(lastTrashKey), tx.command.GetMoment()
	if t.Deleted == nil { // the level was raised after the leader had looked
		t.Deleted = &fsmpb.Moment{Clock: int64(requestTable{tx}.log().Newest)}
	}
	n.Trash, n.Name = t, t.Name+DeletedSuffix
	for _, d := range slices.Backward(t.Directories) {
		n.Name = orphanName(d.Name, n.Name)
	}
	n.Own = override(n.Own, p.placement())
	if len(n.ParentSnapshot) > 0 {
		tx.putChild(id, n)
	} else {
		tx.putNode(id, n)
	}
}

// formerDirectory returns the directory of a file that was unlinked while it was open. If that has
// been deleted since, it returns the root and the names below it. A newer directory of the same
// path may belong to another tenant.
func (tx *txn) formerDirectory(t *fsmpb.Trash) (id uint64, deleted []*fsmpb.Trash_Directory) {
	if tx.node(t.Directory) != nil {
		return t.Directory, nil
	}
	for name := range strings.SplitSeq(t.Path[1:], "/") {
		deleted = append(deleted, &fsmpb.Trash_Directory{Name: name})
	}
	if tx.level() >= identityLevel {
		deleted[len(deleted)-1].Id = t.Directory
	}
	return Root, deleted
}

// vacateTrash passes the entries of a directory that is about to be deleted to its parent.
func (tx *txn) vacateTrash(id uint64, directory *fsmpb.Node) {
	deleted := &fsmpb.Trash_Directory{Name: directory.Name, Own: directory.Own, Posix: directory.Posix}
	if tx.level() >= identityLevel {
		deleted.Id = id
	}
	for _, file := range tx.aliasesIn(trashAlias, id) {
		n := tx.node(file)
		n.Parent, n.Name = directory.Parent, orphanName(directory.Name, n.Name)
		n.Trash.Directories = slices.Insert(n.Trash.Directories, 0, deleted)
		tx.putNode(file, n)
		tx.moveRetired(file, n)
	}
}

// isTrashed reports whether a snapshot is hidden because its volume is in the trash.
func (tx *txn) isTrashed(s *fsmpb.Snapshot) bool {
	if tx.level() < TrashLevel {
		return false
	}
	t := tx.node(tx.volumeOf(s.File)).GetTrash()
	return t != nil && !t.KeepSnapshots && !tx.isBeingRead(s)
}

// outlivesTrash reports whether users can still reach data of a volume that is in the trash.
func (tx *txn) outlivesTrash(id uint64, n *fsmpb.Node) bool {
	return tx.isNeeded(id, &fsmpb.RemoveNode{Deferred: 1, KeepSnapshots: n.Trash.KeepSnapshots})
}

// isPurgeable is false while data that would stay behind a tombstone waits to be reconciled.
func (tx *txn) isPurgeable(id uint64, n *fsmpb.Node) bool {
	needed := func() bool { return tx.hasClones(id) || tx.outlivesTrash(id, n) }
	return n.Clean || tx.fileCounts(id).Chunks == 0 || !needed()
}

// purgeTrash deletes entries, or none of them. It returns their paths.
func (tx *txn) purgeTrash(c *fsmpb.PurgeTrash) (paths []string, _ error) {
	if len(c.Ids) > MaxPurge {
		return nil, fmt.Errorf("cannot purge %d entries at once; the maximum is %d: %w", len(c.Ids), MaxPurge, ErrInvalid)
	}
	for _, entry := range c.Ids {
		if id, n, err := tx.trashed(entry); err == nil && !tx.isPurgeable(id, n) {
			return nil, fmt.Errorf("%s is %w: it was open when it was deleted, and its clones or snapshots need its replicas to be reconciled first; "+
				"try again in a few minutes", tx.formerPath(n), ErrInUse)
		}
	}
	for _, entry := range c.Ids {
		if id, n, err := tx.trashed(entry); err == nil {
			paths = append(paths, tx.formerPath(n))
			tx.purge(id, n)
		}
	}
	return paths, nil
}

// purge deletes a purgeable entry, with deferral if that is needed.
func (tx *txn) purge(id uint64, n *fsmpb.Node) {
	deleted := max(n.Trash.Deleted.GetUnix(), 1)
	if tx.fileCounts(id).Chunks == 0 { // there is nothing to reconcile
		n.Holder, n.Clean = nil, true
	}
	tx.giveUpPending(id)
	keep := n.Trash.KeepSnapshots && tx.outlivesTrash(id, n)
	beingRead := slices.ContainsFunc(tx.volumeSnapshots(id), tx.isBeingRead)
	if keep && n.KeepsName {
		tx.deleteExcept(id, n, deleted, KeptSnapshots{tx}.outlivesFile)
	} else if !keep && (beingRead || !tx.hasClones(id)) {
		tx.deleteUnnamed(id, n, deleted)
	} else if _, err := tx.removeDeferred(id, n, &fsmpb.RemoveNode{Deferred: deleted, KeepSnapshots: keep}); err != nil {
		tx.fail(err)
	}
}

// trashed returns the file of an entry.
func (tx *txn) trashed(entry uint64) (uint64, *fsmpb.Node, error) {
	id := tx.alias(trashEntryAlias, nodeKey(entry))
	n := tx.node(id)
	if n.GetTrash() == nil {
		return 0, nil, fmt.Errorf("entry %d of the trash: %w", entry, ErrNotFound)
	}
	return id, n, nil
}

// formerPath returns the path to which an entry is restored by default.
func (tx *txn) formerPath(n *fsmpb.Node) string {
	if volume := tx.inPlace(n); volume != 0 { // it may have been renamed
		return tx.pathOf(volume)
	}
	parts := []string{strings.TrimSuffix(tx.pathOf(n.Parent), "/")}
	for _, d := range n.Trash.Directories {
		parts = append(parts, d.Name)
	}
	return strings.Join(append(parts, n.Trash.Name), "/")
}

// checkTrashed: an entry has a directory and its own placement, and nothing serves it.
func (v *View) checkTrashed(id uint64, n *fsmpb.Node) error {
	t := n.Trash
	recorded := t.Id != 0 && t.Id <= number(v.cluster.Get(lastTrashKey)) && t.Deleted != nil && checkName(t.Name) == nil
	placed := v.node(n.Parent).GetDirectory() && n.Own.GetNorm() != 0 && !n.Directory
	served := n.Target != "" || n.Removed || n.Flattening || len(n.Mirror) > 0 || cmp.Or(proto.Size(n.Schedule), proto.Size(n.Attachments)) > 0
	leased := n.Holder != nil && !n.Holder.Revoked && !strings.HasPrefix(string(n.Holder.Id), RecoveryClient)
	if !recorded || !placed || served || leased || v.alias(trashEntryAlias, nodeKey(t.Id)) != id {
		return fmt.Errorf("file %d is an invalid entry of the trash: %v: %w", id, n, ErrCorrupt)
	}
	return nil
}
