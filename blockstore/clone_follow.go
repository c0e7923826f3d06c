package blockstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

// The metadata servers may replace a parent by a copy with the same contents, and then delete the
// levels that the copy replaces. A client is not told. It reads the old levels for as long as they
// exist, and follows when a read finds one of them deleted.

// with calls use with the parent's snapshot. It repeats the call if that, or a level below it, was
// deleted because the parent was replaced.
func (u *parent) with(ctx context.Context, use func(*Snapshot) error) error {
	for {
		s := u.snapshot()
		err := use(s)
		if !errors.Is(err, block.ErrClosed) {
			return err
		}
		if failure := u.follow(ctx, s); failure != nil {
			return fmt.Errorf("cannot reopen the parent: %w: %v", block.ErrUnavailable, failure)
		}
		if u.snapshot() == s {
			return err
		}
	}
}

// follow opens the parent that the file has now, unless that is still old, or another goroutine has
// replaced old already.
func (u *parent) follow(ctx context.Context, old *Snapshot) error {
	if err := u.following.LockContext(ctx); err != nil {
		return err
	}
	defer u.following.Unlock()
	if u.snapshot() != old || u.hasLeft() {
		return nil
	}
	file, err := old.c.reparented(ctx, u.child, old.id)
	if file == nil {
		return err
	}
	now, err := old.c.openParent(ctx, file, 0)
	switch {
	case status.Code(err) == codes.NotFound: // the file itself was deleted or flattened meanwhile
		return nil
	case err != nil:
		return err
	}
	unused := now.snapshot()
	u.mu.Lock()
	if !u.left {
		unused = u.s.Swap(unused)
	}
	u.mu.Unlock()
	old.c.release(unused)
	return nil
}

func (u *parent) hasLeft() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.left
}

// reparented describes a file if it has another parent than the one with an ID. It returns nil if
// the file has that parent or none, or no longer exists.
func (c *Client) reparented(ctx context.Context, file uint64, parent []byte) (*metapb.FileInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	rep, err := c.getChunks(ctx, &metapb.GetChunksRequest{File: file, Limit: 1, Info: true})
	if status.Code(err) == codes.NotFound {
		return nil, nil
	}
	if now := rep.GetInfo().GetParent(); err != nil || now == nil || bytes.Equal(now.Snapshot, parent) {
		return nil, err
	}
	return rep.Info, nil
}

// followAll brings every level of a chain up to date.
func (u *parent) followAll(ctx context.Context) error {
	for ; u != nil; u = u.snapshot().parent {
		if err := u.follow(ctx, u.snapshot()); err != nil {
			return err
		}
	}
	return nil
}

// checkExists fails if a snapshot that a user has opened was deleted, and its levels have changed
// since it last existed (CopyDeleted). A copy lacks the blocks that only deleted snapshots would
// read, so a result is valid only if this succeeds afterwards.
func (s *Snapshot) checkExists(ctx context.Context) error {
	if s.parent == nil || s.id == nil || s.c.cfg.LeftOut.Has(rules.CopyDeleted) {
		return nil
	}
	levels := s.levels()
	if checked := s.checked.Load(); checked != nil && slices.Equal(*checked, levels) {
		return nil
	}
	_, err := s.c.meta.OpenSnapshot(ctx, &metapb.OpenSnapshotRequest{Id: s.id, ReadsParent: true})
	switch {
	case status.Code(err) == codes.NotFound:
		s.deleted.Store(true)
		return s.named(ErrSnapshotDeleted)
	case err != nil:
		return s.named(fmt.Errorf("cannot check that it still exists: %w: %v", block.ErrUnavailable, err))
	}
	s.checked.Store(&levels)
	return nil
}

// levels returns a snapshot and all that it reads from, the nearest first.
func (s *Snapshot) levels() []*Snapshot {
	all := []*Snapshot{s}
	for u := s.parent; u != nil; u = all[len(all)-1].parent {
		all = append(all, u.snapshot())
	}
	return all
}

// checkpoint returns a function that takes back the extents that are added from now on.
func (e *extents) checkpoint() (rewind func()) {
	before, last := *e, block.Extent{}
	if n := len(e.list); n > 0 {
		last = e.list[n-1] // add may extend it
	}
	return func() {
		if *e = before; len(e.list) > 0 {
			e.list[len(e.list)-1] = last
		}
	}
}
