package fsm

import (
	"fmt"
	"math/bits"

	"pstorage/meta/fsm/fsmpb"
)

// Quota is a directory's limit for the sizes of all volumes below it together, and their present
// sum.
type Quota struct {
	Path        string
	Limit, Used uint64
}

// QuotaError is ErrQuota, with the quota that has refused so many bytes more.
type QuotaError struct {
	Quota
	More uint64
}

func (e *QuotaError) Error() string {
	return fmt.Sprintf("%v: cannot add %d bytes to directory %s, which uses %d bytes of its quota of %d bytes",
		ErrQuota, e.More, e.Path, e.Used, e.Limit)
}

func (e *QuotaError) Unwrap() error { return ErrQuota }

// charged is what a file counts in quotas: the bytes that its holder may write to without asking.
func charged(n *fsmpb.Node) uint64 { return max(n.Size, n.Capacity) }

// quotaDirectory returns the directory whose quotas a file counts in, or 0 if there is none.
func quotaDirectory(n *fsmpb.Node) uint64 {
	if !isLinked(n) {
		return 0
	}
	return n.Parent
}

// limits calls yield for a directory and each one above it that has a quota, the nearest first.
func (tx *txn) limits(directory uint64, yield func(id uint64, n *fsmpb.Node) bool) {
	for depth := 0; directory != 0; depth++ {
		n := tx.node(directory)
		if n == nil || depth > MaxDepth {
			tx.fail(fmt.Errorf("node %d is not connected to the root: %w", directory, ErrCorrupt))
			return
		}
		if n.Quota != nil && !yield(directory, n) {
			return
		}
		directory = n.Parent
	}
}

// quotaBelow returns a directory with a quota in the subtree of a directory, or 0. It walks up from
// each quota, so its cost does not depend on the number of files.
func (tx *txn) quotaBelow(directory uint64) uint64 {
	visited := map[uint64]bool{}
	for _, limited := range tx.currentIDs(Limited) {
		for id := limited; id != 0 && !visited[id]; id = tx.node(id).GetParent() {
			if id == directory {
				return limited
			}
			visited[id] = true
		}
	}
	return 0
}

// quotas returns the quotas that hold for a file or directory.
func (tx *txn) quotas(id uint64, n *fsmpb.Node) (out []Quota) {
	if !n.Directory {
		id = n.Parent
	}
	tx.limits(id, func(id uint64, n *fsmpb.Node) bool {
		out = append(out, Quota{tx.pathOf(id), n.Quota.Limit, n.Quota.Used})
		return true
	})
	return out
}

// roomBelow tells whether the quotas allow a volume below a directory to change its size. A volume
// may always keep its size or shrink, even where a quota is exceeded already.
func (tx *txn) roomBelow(directory, from, to uint64) (err error) {
	if to <= from {
		return nil
	}
	more := to - from
	tx.limits(directory, func(id uint64, n *fsmpb.Node) bool {
		if q := n.Quota; q.Used > q.Limit || more > q.Limit-q.Used {
			err = &QuotaError{Quota{tx.pathOf(id), q.Limit, q.Used}, more}
		}
		return err == nil
	})
	return err
}

// recount updates the sums of quotas for a volume below a directory that has changed its size.
func (tx *txn) recount(directory, from, to uint64) {
	if from == to {
		return
	}
	tx.limits(directory, func(id uint64, n *fsmpb.Node) bool {
		n.Quota.Used += to - from // modulo 2^64: the difference may be negative
		tx.putNode(id, n)
		return true
	})
}

// charge changes the size of a volume in the sums of all quotas above it, or fails if one of them
// does not allow it.
func (tx *txn) charge(directory, from, to uint64) error {
	if err := tx.roomBelow(directory, from, to); err != nil {
		return err
	}
	tx.recount(directory, from, to)
	return nil
}

// setQuota sets the limit of a directory; 0 removes it. Volumes that exceed it already stay.
func (tx *txn) setQuota(c *fsmpb.SetQuota) (*File, error) {
	id, n, err := tx.find(c.Path)
	if err != nil {
		return nil, err
	}
	if !n.Directory {
		return nil, fmt.Errorf("%s is not a directory: %w", c.Path, ErrInvalid)
	}
	n.Quota = nil
	if c.Limit > 0 {
		used, fits := tx.sizeBelow(id)
		if !fits {
			return nil, fmt.Errorf("the total size of the volumes in %s is too large: %w", c.Path, ErrInvalid)
		}
		n.Quota = &fsmpb.Quota{Limit: c.Limit, Used: used}
	}
	tx.putNode(id, n)
	return tx.file(id, n), nil
}

// sizeBelow adds up the sizes of the volumes below a directory. Retired states do not count.
func (tx *txn) sizeBelow(directory uint64) (sum uint64, fits bool) {
	for _, key := range keysWith(tx.names, nodeKey(directory)) {
		id := number(tx.names.Get(key))
		n := tx.node(id)
		if n == nil {
			tx.fail(fmt.Errorf("name %q has no node: %w", key[8:], ErrCorrupt))
			return 0, false
		}
		size, fits := charged(n), true
		if n.Directory {
			size, fits = tx.sizeBelow(id)
		}
		total, carry := bits.Add64(sum, size, 0)
		if !fits || carry != 0 {
			return 0, false
		}
		sum = total
	}
	return sum, true
}

// checkQuotas: only directories have quotas, and each has the right sum.
func (v *View) checkQuotas() (err error) {
	used := map[uint64]uint64{}
	v.Files(func(_ uint64, n *fsmpb.Node) bool {
		if !n.Directory && isLinked(n) {
			v.limits(n.Parent, func(id uint64, _ *fsmpb.Node) bool {
				used[id] += charged(n)
				return true
			})
		}
		return true
	})
	v.Files(func(id uint64, n *fsmpb.Node) bool {
		if q := n.Quota; q != nil && (!n.Directory || q.Limit == 0 || q.Used != used[id]) {
			err = fmt.Errorf("node %d (directory: %v) has an inconsistent quota (%v, %d bytes used): %w", id, n.Directory, q, used[id], ErrCorrupt)
		}
		return err == nil
	})
	return err
}
