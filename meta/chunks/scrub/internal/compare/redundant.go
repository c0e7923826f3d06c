package compare

import (
	"context"
	"errors"
	"slices"

	"pstorage/meta/fsm"
)

var errDiverged = errors.New("its replicas have diverged")

// CheckEqual is Check that also fails if the chunk has diverged blocks, or if its members have
// changed meanwhile.
func (c *Comparer) CheckEqual(ctx context.Context, k fsm.ChunkKey, version uint64, o Options) error {
	if _, err := c.Check(ctx, k, o); err != nil {
		return err
	}
	x := &comparison{Comparer: c, key: k}
	switch err := x.load(); {
	case err != nil:
		return err
	case x.chunk.Version != version:
		return errChanged
	case x.recorded != nil:
		return errDiverged
	}
	return nil
}

// CheckSome verifies some members of a chunk on their disks, and compares some with each other.
// Only if those differ, all members are compared, and the diverged blocks recorded. It fails if
// they are too many to be saved.
func (c *Comparer) CheckSome(ctx context.Context, k fsm.ChunkKey, verify, compare []uint32, o Options) error {
	x := &comparison{Comparer: c, key: k, options: o}
	if err := x.load(); err != nil {
		return err
	}
	servers := slices.Concat(verify, compare)
	slices.Sort(servers)
	release, err := o.Servers.Take(ctx, slices.Compact(servers)...)
	if err != nil {
		return err
	}
	defer release()
	x.chunk.Insync = verify
	if err := x.verify(ctx); err != nil || len(compare) == 0 {
		return err
	}
	x.chunk.Insync = compare
	if suspects, err := x.suspects(ctx); err != nil || len(suspects) == 0 {
		return err
	}
	if err := x.locked(ctx, x.compare); err != nil || !x.recorded.HasUnsaved() {
		return err
	}
	return errDiverged
}
