package files

import (
	"bytes"
	"context"
	"slices"
	"syscall"
	"time"

	"pstorage/meta/metapb"
)

const (
	// smallAge is how old the content of a small file may be that was not changed here.
	smallAge = time.Second
	// commitTries is how often a change is made again on a content that others have changed.
	commitTries = 100
	// maxChanges is how many changes are kept before they are committed.
	maxChanges = 1000
)

// small is the content of a small file.
type small struct {
	data     []byte
	revision uint64
	since    time.Time // when it was read
	changes  []change  // made since
}

// change sets the length to cut, if that is not negative, and then writes data: at offset, or at
// the end if offset is negative.
type change struct {
	cut, offset int64
	data        []byte
}

// old reports whether others may have changed the content a while ago.
func (s *small) old() bool { return len(s.changes) == 0 && time.Since(s.since) > smallAge }

func (s *small) readAt(p []byte, offset int64) int {
	if offset >= int64(len(s.data)) {
		return 0
	}
	return copy(p, s.data[offset:])
}

// apply makes a change. It reports false, and changes nothing, if the file would be too long for a
// small one.
func (s *small) apply(c change) bool {
	size := int64(len(s.data))
	if c.cut >= 0 {
		size = c.cut
	}
	end, offset := size, c.at(size)
	if len(c.data) > 0 {
		end = max(size, offset+int64(len(c.data)))
	}
	if end > MaxSmall {
		return false
	}
	now := make([]byte, end)
	copy(now[:size], s.data)
	if len(c.data) > 0 {
		copy(now[offset:], c.data)
	}
	s.data = now
	return true
}

// at returns where the data go in a file of that length.
func (c change) at(size int64) int64 {
	if c.offset < 0 {
		return size
	}
	return c.offset
}

// changeSmall changes the content, and remembers how. It returns false if the file has to become a
// volume first.
func (n *inode) changeSmall(ctx context.Context, c change) (bool, error) {
	if len(n.small.changes) >= maxChanges {
		if err := n.commitSmall(ctx); err != nil {
			return false, err
		}
	}
	if n.small == nil || !n.small.apply(c) {
		return false, nil
	}
	c.data = slices.Clone(c.data)
	if n.small.changes = append(n.small.changes, c); len(n.small.changes) == 1 {
		time.AfterFunc(n.c.cfg.Idle, n.commitLate)
	}
	n.modified.Store(time.Now().UnixNano())
	return true, nil
}

// commitSmall replaces the content on record. If others have changed that meanwhile, it makes the
// changes again on top of theirs. The file is a volume afterwards if it had to become one. mu is
// held exclusively.
func (n *inode) commitSmall(ctx context.Context) error {
	for try := 0; n.small != nil && len(n.small.changes) > 0; try++ {
		s := n.small
		i, err := n.c.cfg.Meta.WriteContent(ctx, &metapb.WriteContentRequest{Id: uint64(n.id), Revision: s.revision, Content: s.data, Modified: n.modified.Load()})
		switch number := Errno(err); {
		case err == nil:
			s.revision, s.changes, s.since = i.Revision, nil, time.Now()
			n.modified.Store(0)
		case number == syscall.EFBIG: // all small files together are too many
			return n.changesToVolume(ctx, s)
		case number != syscall.ESTALE || try == commitTries:
			return err
		default:
			if err := n.mergeSmall(ctx, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// commitLate commits what nobody has committed for a while. If that fails, the next Commit says
// why.
func (n *inode) commitLate() {
	n.mu.Lock()
	defer n.unlock()
	if n.small != nil {
		_ = n.commitSmall(context.Background())
	}
}

// mergeSmall makes the changes again on the content that is on record now.
func (n *inode) mergeSmall(ctx context.Context, s *small) error {
	rep, err := n.c.cfg.Meta.ReadContent(ctx, &metapb.ReadContentRequest{File: uint64(n.id)})
	if err != nil {
		return err
	}
	now := &small{data: rep.Content, revision: rep.Revision, since: time.Now()}
	if rep.Small && bytes.Equal(rep.Content, s.data) { // an earlier attempt has succeeded
		n.small = now
		return nil
	}
	for _, c := range s.changes {
		if !rep.Small || !now.apply(c) {
			return n.changesToVolume(ctx, s)
		}
	}
	now.changes, n.small = s.changes, now
	return nil
}

// changesToVolume makes the changes in the volume that the file becomes, or has become.
func (n *inode) changesToVolume(ctx context.Context, s *small) error {
	if err := n.openVolume(ctx); err != nil {
		return err
	}
	for _, c := range s.changes {
		if c.cut >= 0 {
			if err := n.volume.truncate(ctx, c.cut); err != nil {
				return err
			}
		}
		if err := n.volume.writeExclusive(ctx, c.data, c.at(n.volume.length)); err != nil {
			return err
		}
	}
	return nil
}
