package fsm

import (
	"fmt"

	"pstorage/meta/fsm/fsmpb"
)

// truncationLevel: files count their truncations (Node.truncations).
const truncationLevel = 14

// setLength sets how long a file is, and how far its holder may write (R15). The holder may lower
// the capacity when everything there is zeros, on stable storage.
func (tx *txn) setLength(c *fsmpb.SetLength) (*File, error) {
	n, err := tx.held(c.File, c.Epoch, c.Client)
	if err != nil {
		return nil, err
	}
	path := tx.pathOf(c.File)
	switch {
	case n.Link != "" || c.Size > max(c.Size, c.Capacity) || max(c.Size, c.Capacity) > MaxSize:
		return nil, fmt.Errorf("%s: size %d, capacity %d: the maximum file size is %d bytes: %w", path, c.Size, c.Capacity, uint64(MaxSize), ErrInvalid)
	case n.Small != 0 && !c.Moved && c.Size != n.Size:
		return nil, fmt.Errorf("%s is not stored in chunks: %w", path, ErrInvalid)
	case n.Target != "" && max(c.Size, c.Capacity) != n.Size:
		return nil, fmt.Errorf("%s is a LUN of target %s, which controls its size: %w", path, n.Target, ErrInUse)
	case len(n.Mirror) > 0 && (c.Size != n.Size || c.Capacity > n.Size) && !tx.mirror(n.Mirror).GetTrees():
		return nil, tx.checkUnmirrored(c.File, n, "resized through a mount")
	case n.Incoming != nil:
		return nil, fmt.Errorf("%s: %w", path, ErrImporting)
	}
	if err := tx.charge(quotaDirectory(n), charged(n), max(c.Size, c.Capacity)); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if c.Moved {
		tx.putContent(c.File, n, nil)
		n.Small = 0
	}
	if c.Size < n.Size && tx.level() >= truncationLevel {
		n.Truncations++
	}
	if n.Size, n.Capacity = c.Size, c.Capacity; n.Capacity <= n.Size {
		n.Capacity = 0
	}
	n.Posix = PosixOf(n) // a file that has it may be shorter than its snapshots
	modified(n, c.Modified)
	tx.putNode(c.File, n)
	return tx.file(c.File, n), nil
}

// modified notes when the data of a file were last written; 0: not known.
func modified(n *fsmpb.Node, now int64) {
	if now != 0 {
		n.Posix = PosixOf(n)
		n.Posix.Modified, n.Posix.Changed = now, now
	}
}

// checkLengths: a capacity is only there where it is beyond the length.
func (v *View) checkLengths() (err error) {
	v.Files(func(id uint64, n *fsmpb.Node) bool {
		if n.Capacity != 0 && (n.Capacity <= n.Size || n.Directory || n.Link != "") || n.Removed && n.ReplacedBy != 0 {
			err = fmt.Errorf("file %d has an inconsistent size (%d bytes, capacity %d, removed: %v): %w", id, n.Size, n.Capacity, n.Removed, ErrCorrupt)
		}
		return err == nil
	})
	return err
}
