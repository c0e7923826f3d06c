package files

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"syscall"
	"time"

	"pstorage/meta/metapb"
)

// smallAge is how old the content of a small file may be that was not changed here.
const smallAge = time.Second

// small is the content of a small file. Its slices are replaced, never modified.
type small struct {
	data      []byte
	committed []byte // the content that has the revision
	revision  uint64
	since     time.Time // when the revision was last known to be current
	dirty     bool      // data has changes that are not committed
}

// newSmall returns the content in a reply. It is as old as the request, since a reply can be late.
func newSmall(rep *metapb.OpenInodeReply, asked time.Time) *small {
	return &small{data: rep.Content, committed: rep.Content, revision: rep.Inode.Revision, since: asked}
}

// old reports whether others may have changed the content a while ago.
func (s *small) old() bool { return !s.dirty && time.Since(s.since) > smallAge }

// noteRevision records what an open has found, without waiting for mu. A volume is newer than every
// revision of a small file.
func (n *inode) noteRevision(i *metapb.Inode) {
	found := i.Revision
	if !i.Small {
		found = math.MaxUint64
	}
	for known := n.newest.Load(); known < found && !n.newest.CompareAndSwap(known, found); {
		known = n.newest.Load()
	}
}

// hasCurrentSmall reports whether the content of a small file can be used without a fetch. Even a
// writer's copy can be outdated, if its claim has expired. mu is held.
func (n *inode) hasCurrentSmall() bool { return n.hasNewestSmall() && !n.small.old() }

// hasNewestSmall reports whether no open has found a newer revision of a small file. mu is held.
func (n *inode) hasNewestSmall() bool { return n.small != nil && n.small.revision >= n.newest.Load() }

func (s *small) readAt(p []byte, offset int64) int {
	if offset >= int64(len(s.data)) {
		return 0
	}
	return copy(p, s.data[offset:])
}

// changeSmall sets the length, and writes p within it. mu is held exclusively.
func (n *inode) changeSmall(size int64, p []byte, offset int64) {
	data := make([]byte, size)
	copy(data, n.small.data)
	copy(data[offset:], p)
	n.small.data, n.small.dirty = data, true
	n.modified.Store(time.Now().UnixNano())
}

// register tells the leader that the file is open here, and returns its description.
func (n *inode) register(ctx context.Context, in *metapb.OpenInodeRequest) (*metapb.OpenInodeReply, error) {
	in.Client = n.c.me
	return n.c.cfg.Meta.OpenInode(ctx, in)
}

// fetch returns the file's description, and its content if it is small.
func (n *inode) fetch(ctx context.Context) (*metapb.OpenInodeReply, error) {
	return n.register(ctx, &metapb.OpenInodeRequest{State: n.c.opens.reading(n.id), Content: true})
}

// claim is fetch for the first write. If the file is small, this client is its only writer until
// the last writer here has closed it. mu is held exclusively.
func (n *inode) claim(ctx context.Context) (rep *metapb.OpenInodeReply, err error) {
	state := n.c.opens.next(n.id, metapb.OpenState_WRITE)
	err = whileBusy(ctx, n.c.cfg.Wait, func() (err error) {
		rep, err = n.register(ctx, &metapb.OpenInodeRequest{State: state, Content: true})
		return err
	})
	n.setClaimed(err == nil && rep.Inode.Small)
	return rep, err
}

func (n *inode) setClaimed(claimed bool) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	n.claimed = claimed && n.writers > 0
	n.reportLocked(!n.claimed)
}

func (n *inode) isClaimed() bool {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.claimed
}

// reportLocked passes the file's use on to the leader. Client.mu is held.
func (n *inode) reportLocked(urgent bool) {
	mode := metapb.OpenState_CLOSED
	switch {
	case n.claimed:
		mode = metapb.OpenState_WRITE
	case n.users > 0:
		mode = metapb.OpenState_READ
	}
	state := n.c.opens.next(n.id, mode)
	state.ReadOnly = n.writers == 0
	n.c.opens.set(state, urgent)
}

// commitSmall replaces the content on record. The file is a volume afterwards if it had to become
// one, or has become one meanwhile. mu is held exclusively.
//
// ctx does not end the call, whose outcome would be unknown then. A conflict is never resolved by
// writing again: without request IDs it may come from an earlier attempt of the same call.
func (n *inode) commitSmall(ctx context.Context) error {
	s := n.small
	if s == nil || !s.dirty {
		return nil
	}
	at, asked := n.modified.Load(), time.Now()
	i, err := n.c.cfg.Meta.WriteContent(n.c.alive, &metapb.WriteContentRequest{
		Client: n.c.me, Id: uint64(n.id), Revision: s.revision, Content: s.data, Modified: at})
	switch Errno(err) {
	case 0:
		s.committed, s.revision, s.dirty, s.since = s.data, i.Revision, false, asked
		n.modified.CompareAndSwap(at, 0)
	case syscall.EFBIG: // all small files together are too many
		return n.openVolume(ctx)
	case syscall.ENOENT:
		return n.becomeStale("the file was deleted")
	case syscall.ESTALE, syscall.EBUSY:
		rep, fetchErr := n.fetch(ctx)
		switch {
		case fetchErr != nil:
			return errors.Join(err, fetchErr)
		case !rep.Inode.Small: // as a snapshot makes it
			return n.openVolume(ctx)
		case Errno(err) == syscall.ESTALE:
			return n.becomeStale("the file may have been modified by another host")
		}
	}
	return err
}

// keepRemoved gives the readers of a small file that another host has removed the newest content
// that is known here. It reports whether there is one. mu is held exclusively.
func (n *inode) keepRemoved() bool {
	if r := n.retained.Load(); r != nil && n.lastSmall.Load() != nil && (n.small == nil || n.small.revision < r.revision) {
		n.small = new(*r)
	}
	if n.small != nil {
		n.small.since = time.Now()
	}
	return n.small != nil
}

// discardSmall forgets the content, and records the loss of changes that are not committed. mu is
// held exclusively.
func (n *inode) discardSmall(cause error) {
	if s := n.small; s != nil && s.dirty {
		n.losses.record(fmt.Errorf("file %d: changes were not committed: %w", n.id, cause))
		n.modified.Store(0)
	}
	n.small = nil
}

// contains reports whether the volume has exactly this content. inode.mu is held.
func (v *volume) contains(ctx context.Context, content []byte) (bool, error) {
	if v.length != int64(len(content)) {
		return false, nil
	}
	have := make([]byte, len(content))
	_, err := v.readAt(ctx, have, 0)
	return bytes.Equal(have, content), err
}

// replace sets the whole content of the volume. inode.mu is held exclusively.
func (v *volume) replace(ctx context.Context, content []byte) error {
	if err := v.writeExclusive(ctx, content, 0); err != nil {
		return err
	}
	return v.truncate(ctx, int64(len(content)))
}
