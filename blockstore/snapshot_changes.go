package blockstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
)

// ErrNotComparable: the changes between two snapshots are not known, as they are not an older and a
// newer one of the same volume.
var ErrNotComparable = errors.New("not an earlier snapshot of the same volume")

// errMerged: one of the requested layers was merged into another.
var errMerged = errors.New("a layer was merged")

// Changed returns what was written in the range since an older snapshot of the same volume was
// taken. The changes are in order and without gaps, and there are no more than limit.
//
// It compares the layers that only one of the two snapshots has, block by block (snapshot_diff.go).
// It reports every block that differs, and also blocks that were overwritten with the same data.
// Deleting other snapshots makes no difference. But when since is deleted, its layer is merged with
// the next one, and Changed fails with ErrSnapshotDeleted, which names it.
func (s *Snapshot) Changed(ctx context.Context, since *Snapshot, offset, length int64, limit int) ([]block.Change, error) {
	for {
		before := slices.Concat(s.levels(), since.levels())
		list, err := s.changed(ctx, since, offset, length, limit)
		if !errors.Is(err, block.ErrClosed) && !errors.Is(err, ErrNotComparable) {
			return list, err
		}
		failure := errors.Join(s.parent.followAll(ctx), since.parent.followAll(ctx))
		if failure != nil || slices.Equal(before, slices.Concat(s.levels(), since.levels())) {
			return nil, err
		}
	}
}

// changed is Changed for the levels that both snapshots have at the moment.
func (s *Snapshot) changed(ctx context.Context, since *Snapshot, offset, length int64, limit int) ([]block.Change, error) {
	length = min(length, s.size-offset)
	f := diffOf(s, since)
	switch {
	case offset < 0 || length <= 0 || limit < 1:
		return nil, s.named(fmt.Errorf("cannot get the changes in %d bytes at offset %d: %w", length, offset, block.ErrRange))
	case f == nil:
		return nil, s.named(fmt.Errorf("%s is %w", since.name, ErrNotComparable))
	case since.deleted.Load():
		return nil, since.named(ErrSnapshotDeleted)
	}
	var c changeList
	err := s.persist(ctx, nil, func(ctx context.Context) error {
		c = changeList{limit: limit}
		if err := c.addRange(ctx, f, offset, length); err != nil {
			return err
		}
		return cmp.Or(s.checkExists(ctx), since.checkExists(ctx))
	})
	if err != nil {
		return nil, err
	}
	return c.list, nil
}

// addRange adds the changes in a range, until the list is full.
func (c *changeList) addRange(ctx context.Context, f *snapshotDiff, offset, length int64) error {
	for at, end := offset, offset+length; at < end && !c.full; {
		n := min(end-at, compareSpan-at%compareSpan)
		if f.empty(at, n) {
			c.add(at, n, false, false)
		} else if codes, err := f.codes(ctx, at, n); err != nil {
			return err
		} else {
			c.addCodes(at, n, codes)
		}
		at += n
	}
	return nil
}

// changeList is a list of changes. It merges neighbours of the same kind.
type changeList struct {
	list  []block.Change
	limit int
	full  bool
}

func (c *changeList) add(offset, length int64, changed, zero bool) {
	if k := len(c.list) - 1; k >= 0 && c.list[k].Changed == changed && c.list[k].Zero == zero {
		c.list[k].Length += length
	} else if c.full = len(c.list) == c.limit; !c.full {
		c.list = append(c.list, block.Change{Offset: offset, Length: length, Changed: changed, Zero: zero})
	}
}

// addCodes adds n bytes of blocks with these codes. Absent blocks have not changed.
func (c *changeList) addCodes(at, n int64, codes []uint32) {
	for _, code := range codes {
		k := min(n, block.Size-at%block.Size)
		c.add(at, k, code != chunk.Absent, code == chunk.Zeros)
		if at, n = at+k, n-k; c.full {
			return
		}
	}
}

// whichIsDeleted finds out which of two snapshots was deleted, after a chunk server has said that
// one was.
func (s *Snapshot) whichIsDeleted(ctx context.Context, since *Snapshot, index uint32) error {
	w := wire.Call{Op: wire.OpTable, Length: block.Size}
	if _, err := s.ask(ctx, index, &w); err != nil {
		return s.named(err)
	}
	since.deleted.Store(true)
	return since.named(ErrSnapshotDeleted)
}
