package blockstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/cs/wire"
	"pstorage/internal/chanmutex"
	"pstorage/meta/metapb"
)

// maxDepth bounds how many parents, one below the other, a read follows. The metadata servers
// refuse more than 32.
const maxDepth = 64

// maxLevels is the longest chain that the metadata servers have. A longer one here has levels that
// were replaced since they were opened.
const maxLevels = 32

// parent is the snapshot that a clone reads from. Its contents never change, but a copy may replace
// it (clone_follow.go). A block that is absent in all layers of the clone has the parent's data up
// to size, and zeros beyond. Nil: the file is no clone.
type parent struct {
	s     atomic.Pointer[Snapshot]
	size  int64
	child uint64 // the clone's file

	following chanmutex.Mutex // held while the snapshot is replaced
	mu        sync.Mutex      // for left, and for changes of s
	left      bool
}

func newParent(child uint64, s *Snapshot, size int64) *parent {
	u := &parent{size: min(size, s.size), child: child}
	u.s.Store(s)
	return u
}

func (u *parent) snapshot() *Snapshot { return u.s.Load() }

// parents are the open snapshots that this client's clones read from. Each is opened once and
// shared.
type parents struct {
	opening chanmutex.Mutex // held while parents are opened, from the first to the last
	mu      sync.Mutex
	open    map[[16]byte]*sharedSnapshot
}

type sharedSnapshot struct {
	s     *Snapshot
	users int
}

// openParent opens a file's parent, the parent's own parent, and so on. It returns nil if the file
// is no clone.
func (c *Client) openParent(ctx context.Context, file *metapb.FileInfo, depth int) (*parent, error) {
	for {
		u, err := c.openDescribedParent(ctx, file, depth)
		if u != nil && depth == 0 && len(u.snapshot().levels()) > maxLevels {
			_ = u.followAll(ctx) // the old levels are slower to read, but correct
		}
		if status.Code(err) != codes.NotFound {
			return u, err
		}
		now, failure := c.reparented(ctx, file.Id, file.Parent.Snapshot)
		if now == nil {
			return nil, cmp.Or(failure, err)
		}
		file = now
	}
}

// openDescribedParent opens the parent that a file had when it was described.
func (c *Client) openDescribedParent(ctx context.Context, file *metapb.FileInfo, depth int) (*parent, error) {
	over := file.Parent
	switch {
	case over == nil:
		return nil, nil
	case len(over.Snapshot) != 16, depth >= maxDepth:
		return nil, fmt.Errorf("the metadata servers returned an invalid description of the parent: %v", over)
	}
	if depth == 0 {
		if err := c.parents.opening.LockContext(ctx); err != nil {
			return nil, err
		}
		defer c.parents.opening.Unlock()
	}
	p := c.use([16]byte(over.Snapshot))
	if p == nil {
		s, err := c.openSnapshot(ctx, over.Path, over.Name, &metapb.OpenSnapshotRequest{Id: over.Snapshot, Child: file.Id, ReadsParent: true}, depth+1)
		if err != nil {
			return nil, err
		}
		if s.ID() != [16]byte(over.Snapshot) {
			return nil, errors.Join(fmt.Errorf("requested snapshot %x, but the metadata servers returned %x", over.Snapshot, s.id), s.Close())
		}
		p = &sharedSnapshot{s: s, users: 1}
		c.parents.mu.Lock()
		c.parents.open[s.ID()] = p
		c.parents.mu.Unlock()
	}
	return newParent(file.Id, p.s, int64(over.Size)), nil
}

// use adds a user of an open snapshot.
func (c *Client) use(id [16]byte) *sharedSnapshot {
	c.parents.mu.Lock()
	defer c.parents.mu.Unlock()
	p := c.parents.open[id]
	if p != nil {
		p.users++
	}
	return p
}

// leave gives up a parent.
func (c *Client) leave(u *parent) {
	u.mu.Lock()
	u.left = true
	u.mu.Unlock()
	c.release(u.snapshot())
}

// release removes a user of an open snapshot. The last one closes it.
func (c *Client) release(s *Snapshot) {
	c.parents.mu.Lock()
	p := c.parents.open[s.ID()]
	p.users--
	last := p.users == 0
	if last {
		delete(c.parents.open, s.ID())
	}
	c.parents.mu.Unlock()
	if last {
		_ = s.Close() // it has nothing to lose
	}
}

// shows returns how much of a range lies within the parent's size.
func (u *parent) shows(at, n int64) int64 {
	if u == nil {
		return 0
	}
	return max(0, min(n, u.size-at))
}

// mayShow reports, without a call, whether the parent may have data in a range.
func (u *parent) mayShow(at, n int64) bool {
	n = u.shows(at, n)
	return n > 0 && u.snapshot().mayHave(at, n)
}

func (s *Snapshot) mayHave(at, n int64) bool {
	for i := at >> s.shift; i <= (at+n-1)>>s.shift; i++ {
		if s.chunk(uint32(i)) != nil {
			return true
		}
	}
	return s.parent.mayShow(at, n)
}

// readWindow reads some blocks of a window from the parent, which may be nil.
func (u *parent) readWindow(ctx context.Context, w window, want wire.BlockSet) error {
	if u == nil {
		w.clearFrom(0, want)
		return nil
	}
	defer w.clearFrom(u.size, want)
	shown := want.And(w.before(u.size))
	if shown.Empty() {
		return nil
	}
	return u.with(ctx, func(s *Snapshot) error { return s.readWindow(ctx, w, shown) })
}

// addExtents adds the extents of the parent's data in a range.
func (u *parent) addExtents(ctx context.Context, e *extents, at, n int64) error {
	k := u.shows(at, n)
	if k > 0 {
		rewind := e.checkpoint()
		if err := u.with(ctx, func(s *Snapshot) error { rewind(); return s.addExtents(ctx, e, at, k) }); err != nil {
			return err
		}
	}
	if k < n && !e.full {
		e.add(at+k, n-k, false)
	}
	return nil
}
