package consolidate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots/liveness"
)

// ErrReadersChanged means that the dead blocks of a level have to be determined again.
var ErrReadersChanged = errors.New("a volume that reads the data was opened or snapshotted meanwhile")

var errOverestimated = errors.New(`less data is unused than the block tables suggest; if this persists, run "pstorage scrub"`)

// wanted returns the copies to work on. A compaction that can start goes before other copies of its
// chain, because it needs less space, and one that cannot does not hold them up. Called with mu
// held.
func (e *Engine) wanted(v *fsm.View) []*fsm.Copy {
	var ready, blocked []*fsm.Copy
	for _, c := range e.surveyor.compactions(v) {
		j := e.jobs[string(c.Original)]
		if failed := j != nil && time.Now().Before(j.again); failed || e.leader.CheckCopySpace(v, c) != nil || v.CheckFollowers(c) != nil {
			blocked = append(blocked, c)
		} else {
			ready = append(ready, c)
		}
	}
	return v.CopiesWith(ready, blocked)
}

// deadBlocks returns the blocks that a copy can leave out. It abandons a compaction of an earlier
// leader if they cannot be determined.
func (e *Engine) deadBlocks(ctx context.Context, c *fsm.Copy, j *job) (*liveness.Map, error) {
	if !c.Compacts() {
		return nil, nil
	}
	if dead := j.dead.Load(); dead != nil && c.File != 0 {
		return dead, nil
	}
	dead, err := measureExactly(ctx, e.leader, c.Original)
	if err == nil && c.File == 0 && !(estimate{Usage: dead.Usage}).worthwhile() { // its copy would get the same estimate
		return nil, errOverestimated
	}
	if err != nil && c.File != 0 {
		err = errors.Join(err, e.end(ctx, &fsmpb.EndCopy{File: c.File, Abort: true}))
	}
	j.dead.Store(dead)
	return dead, err
}

func planCompaction(l Leader, id []byte) (c *fsm.Compaction, err error) {
	err = l.View(func(v *fsm.View) error {
		if c = v.Compaction(id); c == nil || c.Unflushed {
			return ErrReadersChanged
		}
		return nil
	})
	return c, err
}

// measureExactly counts a block as dead only if the layer that hides it is flushed on all replicas
// (CopyDurable). It freezes the top layer of an open volume, and a closed one must stay closed.
func measureExactly(ctx context.Context, l Leader, id []byte) (*liveness.Map, error) {
	c, err := planCompaction(l, id)
	if err != nil {
		return nil, err
	}
	for _, f := range c.Heads {
		if f.Node.Clean {
			continue
		}
		release, err := l.FreezeLayer(ctx, f)
		if err != nil {
			return nil, fmt.Errorf("cannot take a temporary snapshot of %s: %w", f.Path[1:], err)
		}
		defer release()
	}
	client := uuid.New()
	c.Query.Exact = true
	dead, err := l.Measure(ctx, &metapb.Client{Id: client[:], Incarnation: 1}, c.Query)
	if err == nil {
		err = l.View(func(v *fsm.View) error { return checkStillClosed(v, c.Heads) })
	}
	if err != nil {
		return nil, err
	}
	return dead, nil
}

func checkStillClosed(v *fsm.View, heads []*fsm.File) error {
	for _, f := range heads {
		if f.Node.Clean && v.Node(f.ID).GetEpoch() != f.Node.Epoch {
			return ErrReadersChanged
		}
	}
	return nil
}
