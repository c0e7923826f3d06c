package fsm

import (
	"fmt"

	"pstorage/meta/fsm/fsmpb"
)

func isRestricted(c *fsmpb.Command) bool {
	return c.GetRemoveName().GetRestricted() || c.GetRename().GetRestricted()
}

func (tx *txn) checkRestricted(c *fsmpb.Command) error {
	if r := c.GetRemoveName(); r != nil {
		return tx.clientMayRemove(r.Folder, r.Name, r)
	}
	r := c.GetRename()
	if err := tx.checkEntry(r.GetFolder(), r.GetName(), tx.clientMayMove); err != nil {
		return err
	}
	switch {
	case r.GetHow() == renameExchange:
		return tx.checkEntry(r.NewFolder, r.NewName, tx.clientMayMove)
	case r.GetReplaced() != nil:
		return tx.clientMayRemove(r.NewFolder, r.NewName, r.Replaced)
	}
	return nil
}

// checkEntry leaves it to the command to report a name that does not exist.
func (tx *txn) checkEntry(folder uint64, name string, check func(uint64, *fsmpb.Node) error) error {
	if id, n, err := tx.entry(folder, name, 0); err == nil {
		return check(id, n)
	}
	return nil
}

func (tx *txn) clientMayRemove(folder uint64, name string, c *fsmpb.RemoveName) error {
	return tx.checkEntry(folder, name, func(id uint64, n *fsmpb.Node) error {
		if n.Quota != nil {
			return fmt.Errorf("removing %s would remove its quota: %w", tx.pathOf(id), ErrRestricted)
		}
		if !c.KeepSnapshots && tx.hasUserSnapshots(id) {
			return fmt.Errorf("removing %s would delete its snapshots: %w", tx.pathOf(id), ErrRestricted)
		}
		return nil
	})
}

// HasSnapshots reports whether a volume has snapshots that are not being deleted.
func (v *View) HasSnapshots(volume uint64) bool { return len(seen(v.volumeSnapshots(volume))) > 0 }

// clientMayMove keeps a quota at its path, where a new directory would have none. It also keeps a
// removed file from regaining a name: closing it would delete the snapshots taken since.
func (tx *txn) clientMayMove(id uint64, n *fsmpb.Node) error {
	switch {
	case n.Quota != nil:
		return fmt.Errorf("renaming %s would move its quota: %w", tx.pathOf(id), ErrRestricted)
	case n.Removed:
		return fmt.Errorf("renaming the removed file %s: %w", tx.pathOf(id), ErrRestricted)
	case n.Directory:
		if below := tx.quotaBelow(id); below != 0 {
			return fmt.Errorf("renaming %s would move the quota of %s: %w", tx.pathOf(id), tx.pathOf(below), ErrRestricted)
		}
	}
	return nil
}
