package fsm

import (
	"fmt"
	"strings"

	"pstorage/meta/fsm/fsmpb"
)

// What Rename does if the new name exists: metapb.RenameRequest_How. Part of the format.
const (
	renameReplace = iota
	renameKeep
	renameExchange
)

// keepSnapshotsLevel: Rename refuses to replace a file that has snapshots. Below it, only the
// leader checks that, before it proposes.
const keepSnapshotsLevel = 12

// renaming is a Rename that is being checked.
type renaming struct {
	*fsmpb.Rename
	id, old    uint64 // old: what has the new name; 0: nothing
	n, oldNode *fsmpb.Node
	from, to   string // paths
}

// rename gives a file or directory another name. Whatever had that is replaced in the same step, so
// the name is always one of the two.
func (tx *txn) rename(c *fsmpb.Rename) (*File, error) {
	r := &renaming{Rename: c}
	var err error
	if r.id, r.n, err = tx.entry(c.Folder, c.Name, c.Id); err != nil {
		if id, n, moved := tx.entry(c.NewFolder, c.NewName, c.Id); moved == nil && c.Id != 0 { // by an earlier attempt
			return tx.file(id, n), nil
		}
		return nil, err
	}
	if r.to, err = tx.newPath(c.NewFolder, c.NewName); err != nil {
		return nil, err
	}
	r.from = tx.pathOf(r.id)
	if r.old, r.oldNode, err = tx.entry(c.NewFolder, c.NewName, 0); err != nil {
		r.old, r.oldNode = 0, nil
	}
	if r.old == r.id {
		return tx.file(r.id, r.n), nil
	}
	if err := tx.checkRename(r); err != nil {
		return nil, fmt.Errorf("rename %s to %s: %w", r.from, r.to, err)
	}
	tx.renameChecked(r)
	return tx.file(r.id, tx.node(r.id)), nil
}

func (tx *txn) renameChecked(r *renaming) {
	switch {
	case r.old == 0:
		tx.move(r.id, r.n, r.NewFolder, r.NewName)
	case r.How == renameExchange:
		tx.delete(tx.names, nameKeyOf(r.NewFolder, r.NewName))
		tx.move(r.id, r.n, r.NewFolder, r.NewName)
		tx.put(tx.names, nameKeyOf(r.NewFolder, r.NewName), nodeKey(r.id))
		tx.moveFrom(r.old, tx.node(r.old), r.Folder, r.Name)
	default:
		tx.unname(r.old, r.oldNode, r.Replaced)
		tx.move(r.id, r.n, r.NewFolder, r.NewName)
	}
	tx.dropTenantExports(r)
	tx.moveExports(r)
	if r.n.Directory || r.How == renameExchange && r.oldNode.Directory {
		tx.followDirectory(r)
		tx.moveFollowed(r)
	}
	tx.touch(r.Folder, r.Now)
	if r.NewFolder != r.Folder {
		tx.touch(r.NewFolder, r.Now)
	}
}

// checkRename returns the reason why a rename is refused, if there is one.
func (tx *txn) checkRename(r *renaming) error {
	switch {
	case r.How > renameExchange:
		return ErrInvalid
	case r.How == renameKeep && r.old != 0:
		return ErrExists
	case r.How == renameExchange && r.old == 0:
		return ErrNotFound
	case r.How == renameReplace && r.old != 0 && r.Replaced.GetId() != r.old:
		return ErrConflict
	}
	if err := tx.movable(r.id, r.n, r.from, r.to); err != nil {
		return err
	}
	if r.How == renameExchange {
		if err := tx.movable(r.old, r.oldNode, r.to, r.from); err != nil {
			return err
		}
	} else if r.old != 0 {
		r.Replaced.Directory = r.n.Directory
		if err := tx.removable(r.old, r.oldNode, r.Replaced); err != nil {
			return err
		}
		if err := tx.replaceable(r.old); err != nil && tx.level() >= keepSnapshotsLevel && !r.Replaced.KeepSnapshots {
			return err
		}
	}
	return tx.checkMovedSizes(r)
}

// CheckReplaceable fails if a rename over a file would delete snapshots with it.
func (v *View) CheckReplaceable(id uint64) error { return v.replaceable(id) }

func (tx *txn) replaceable(id uint64) error {
	if tx.hasUserSnapshots(id) {
		return fmt.Errorf("%s: %w: replacing it would delete its snapshots; delete them first, or overwrite the file in place",
			tx.pathOf(id), ErrInUse)
	}
	return nil
}

// movable checks what does not depend on the other file. The volumes of iSCSI targets are found by
// their paths, and stay.
func (tx *txn) movable(id uint64, n *fsmpb.Node, from, to string) error {
	if err := tx.checkNoKeptLun(id, n, from); err != nil {
		return err
	}
	switch {
	case n.Target != "" || n.Directory && (from == lunFolder || strings.HasPrefix(from, lunFolder+"/")):
		return fmt.Errorf("%s belongs to iSCSI targets: %w", from, ErrInUse)
	case strings.HasPrefix(to, from+"/"):
		return fmt.Errorf("%s is below %s: %w", to, from, ErrInvalid)
	case n.Directory && strings.Count(to, "/") > strings.Count(from, "/") && strings.Count(to, "/")+tx.height(id) > MaxDepth:
		return ErrTooLong
	}
	return nil
}

// height is how many levels there are below a directory.
func (tx *txn) height(id uint64) (levels int) {
	for _, key := range keysWith(tx.names, nodeKey(id)) {
		child := number(tx.names.Get(key))
		if levels = max(levels, 1); tx.node(child).GetDirectory() {
			levels = max(levels, 1+tx.height(child))
		}
	}
	return levels
}

// checkMovedSizes fails if the quotas above the new place do not allow it.
func (tx *txn) checkMovedSizes(r *renaming) (err error) {
	if r.Folder == r.NewFolder || !tx.limited(r.Folder, r.NewFolder) {
		return nil
	}
	size, oldSize := tx.sizeOf(r.id, r.n), uint64(0)
	if r.old != 0 {
		oldSize = tx.sizeOf(r.old, r.oldNode)
	}
	tx.recount(r.Folder, size, 0)
	tx.recount(r.NewFolder, oldSize, 0)
	if err = tx.roomBelow(r.NewFolder, 0, size); err == nil && r.How == renameExchange {
		err = tx.roomBelow(r.Folder, 0, oldSize)
	}
	tx.recount(r.Folder, 0, size)
	tx.recount(r.NewFolder, 0, oldSize)
	return err
}

// sizeOf is what a file, or everything below a directory, counts in quotas.
func (tx *txn) sizeOf(id uint64, n *fsmpb.Node) uint64 {
	if !n.Directory {
		return charged(n)
	}
	sum, _ := tx.sizeBelow(id)
	return sum
}

// move gives a node another name, which is free.
func (tx *txn) move(id uint64, n *fsmpb.Node, folder uint64, name string) {
	tx.delete(tx.names, nameKeyOf(n.Parent, n.Name))
	tx.moveFrom(id, n, folder, name)
}

// moveFrom is move for a node whose old name has been taken from it already.
func (tx *txn) moveFrom(id uint64, n *fsmpb.Node, folder uint64, name string) {
	formerInitiatorTable{tx}.add(id, n)
	before, size := map[uint64]Policy{}, uint64(0)
	if folder != n.Parent {
		if tx.limited(n.Parent, folder) {
			size = tx.sizeOf(id, n)
		}
		for _, f := range tx.filesUnder(id, n) {
			before[f] = tx.policy(f, tx.node(f))
		}
	}
	tx.recount(n.Parent, size, 0)
	n.Parent, n.Name = folder, name
	tx.putNode(id, n)
	tx.put(tx.names, nameKeyOf(folder, name), nodeKey(id))
	tx.recount(folder, 0, size)
	tx.moveRetired(id, n)
	clear(tx.policies)
	for f, old := range before {
		if now := tx.policy(f, tx.node(f)); now.Norm != old.Norm || now.Min != old.Min {
			tx.reweigh(f, old, now)
		}
	}
}

// moveRetired gives the retired states of a volume its name.
func (tx *txn) moveRetired(id uint64, n *fsmpb.Node) {
	for _, key := range keysWith(tx.retired, nodeKey(id)) {
		state := number(key[8:])
		f := tx.node(state)
		f.Parent, f.Name = n.Parent, n.Name
		tx.putRetired(state, f)
	}
}

// moveExports has NBD exports follow the volumes that a rename has moved.
func (tx *txn) moveExports(r *renaming) {
	for _, key := range keysWith(tx.exports, nil) {
		e := tx.export(string(key))
		if path, moved := r.moved(e.GetPath()); moved {
			e.Path = path
			tx.putMessage(tx.exports, key, e)
		}
	}
}

// moved returns what a path has become, and whether the rename affects it.
func (r *renaming) moved(path string) (string, bool) {
	if now, moved := movedPath(path, r.from, r.to); moved || r.How != renameExchange {
		return now, moved
	}
	return movedPath(path, r.to, r.from)
}

// movedPath returns what a path has become when a file or directory was renamed.
func movedPath(path, from, to string) (string, bool) {
	rest, below := strings.CutPrefix(path, from)
	if !below || rest != "" && !strings.HasPrefix(rest, "/") {
		return path, false
	}
	return to + rest, true
}

// limited reports whether a quota applies in any of the directories. Without one, a move need not
// add up the sizes of a whole subtree.
func (tx *txn) limited(directories ...uint64) (found bool) {
	for _, id := range directories {
		tx.limits(id, func(uint64, *fsmpb.Node) bool { found = true; return false })
	}
	return found
}
