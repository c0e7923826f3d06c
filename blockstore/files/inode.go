package files

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"syscall"
	"time"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

// wantedFor is how long a client that has asked for a file counts as waiting for it.
const wantedFor = 10 * time.Second

// inode is a file that is open or held here. At most one of small and volume is set; neither: its
// content is not known yet.
type inode struct {
	c        *Client
	id       ID
	modified atomic.Int64 // when it was last written, if that is not on record; unix time in nanoseconds
	removed  atomic.Bool  // it has no name any more
	wanted   atomic.Int64 // when another client last asked for it; unix time in nanoseconds

	ahead     atomic.Pointer[ahead]  // nil: the record has the length
	leased    atomic.Pointer[volume] // volume, for those who must not wait for mu
	lastSmall atomic.Pointer[Info]   // the file when it was last opened; nil: it is a volume
	retained  atomic.Pointer[small]  // the content that the last reader found; read-only
	version   atomic.Uint64          // grows when the content is loaded, and others may have changed it
	newest    atomic.Uint64          // the highest revision that opens have found since the last load
	losses    losses

	growing atomic.Bool   // a small file waits for space to become a volume
	aborts  atomic.Uint64 // counts the calls of StopWaitingForSpace

	users    int           // Files; Client.mu
	writers  int           // those of them that are open for writing; Client.mu
	written  bool          // there was a writer; Client.mu
	claimed  bool          // this client is the only writer of the small file; Client.mu
	closing  bool          // release has decided to give the lease back; Client.mu
	timer    *time.Timer   // releases it after the last Close; Client.mu
	unnaming chan struct{} // closed when its name is gone, or stays; nil: nobody is taking it; Client.mu

	mu          rwLock
	small       *small
	volume      *volume
	commitArmed bool // commitLate is due or running
	// dropped is the volume whose lease was lost while the file was open for writing, until a new
	// lease shows whether others have changed the file.
	dropped *volume
	stale   error // they have: all use fails with this until the writers have closed the file
}

// ahead is the length that a file has here. It counts as long as the record has an earlier
// revision.
type ahead struct {
	size     int64
	revision uint64
}

// unlock ends an exclusive hold of mu, and leaves the length for those who must not wait for mu: a
// write may hold it for as long as the cluster is full.
func (n *inode) unlock() {
	switch s := n.small; {
	case n.volume != nil || s != nil && s.dirty:
		n.ahead.Store(&ahead{n.size(), math.MaxUint64})
	case s != nil:
		n.ahead.Store(&ahead{n.size(), s.revision})
	default:
		n.ahead.Store(nil)
	}
	n.leased.Store(n.volume)
	n.mu.Unlock()
}

// Open implements Namespace.
func (c *Client) Open(ctx context.Context, id ID) (File, error) { return c.open(ctx, id, true) }

// OpenForReading implements ReadOpener.
func (c *Client) OpenForReading(ctx context.Context, id ID) (File, error) {
	return c.open(ctx, id, false)
}

func (c *Client) open(ctx context.Context, id ID, writer bool) (File, error) {
	rep := &metapb.OpenInodeReply{Inode: c.takeCreated(id, writer)}
	// Whoever begins to take the name after use keeps the file for this user. Others are waited
	// for: they have found no user.
	n, unnaming := c.use(id, writer)
	err := await(ctx, unnaming)
	asked := time.Now()
	if err == nil && (rep.Inode == nil || unnaming != nil) {
		// A writer gets the content with its claim.
		rep, err = n.register(ctx, &metapb.OpenInodeRequest{State: c.opens.reading(id), Content: !writer, Write: writer})
	}
	switch i := rep.GetInode(); {
	case err != nil:
	case i.Kind == metapb.InodeKind_FOLDER:
		err = syscall.EISDIR
	case i.Kind == metapb.InodeKind_SYMLINK:
		err = syscall.ELOOP
	case n.removed.Load() && !n.staysHeld(): // it is deleted with its lease
		err = syscall.ENOENT
	}
	if err != nil {
		if last := n.leave(writer); last && n.removed.Load() {
			go n.releaseIfUnused()
		}
		return nil, err
	}
	n.refresh(rep, asked, !writer)
	return &file{inode: n, writer: writer, seen: n.losses.cursor()}, nil
}

// refresh replaces or forgets a content that others have changed.
func (n *inode) refresh(rep *metapb.OpenInodeReply, asked time.Time, hasContent bool) {
	i := rep.Inode
	n.noteRevision(i)
	if i.Small {
		n.lastSmall.Store(new(infoOf(i)))
	} else {
		n.lastSmall.Store(nil)
	}
	if i.Small && hasContent {
		n.retained.Store(newSmall(rep, asked))
	}
	a := n.ahead.Load()
	if outdated := a != nil && a.revision != math.MaxUint64 && a.revision != i.Revision; outdated {
		n.mu.Lock()
	} else if !i.Small || !n.mu.TryLock() {
		return // there is nothing to forget, and so no need to wait for those who use the file
	}
	defer n.unlock()
	s := n.small
	switch {
	case n.volume != nil || n.stale != nil || n.isClaimed(): // the next load finds changes
	case s != nil && (s.dirty || i.Small && s.revision >= i.Revision):
	case i.Small && hasContent:
		n.setSmall(rep, asked)
	case i.Small && s != nil:
		s.since = time.Time{} // readers keep it if the file is removed before it is fetched again
	default:
		n.small = nil
	}
}

// setSmall takes the content of a small file from the metadata servers. mu is held exclusively.
func (n *inode) setSmall(rep *metapb.OpenInodeReply, asked time.Time) {
	if n.small == nil || n.small.revision != rep.Inode.Revision {
		n.version.Add(1)
	}
	n.small = newSmall(rep, asked)
}

// use returns the inode of a file, with one more user. If somebody is taking its name, who has not
// counted this user, unnaming is closed when that is over.
func (c *Client) use(id ID, writer bool) (n *inode, unnaming <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n = c.inodeLocked(id)
	if n.users++; n.timer != nil {
		n.timer.Stop()
		n.timer = nil
	}
	if writer {
		n.writers++
		n.written = true
	}
	if firstWriter := writer && n.writers == 1; n.users == 1 || firstWriter {
		n.reportLocked(false)
	}
	return n, n.unnaming
}

// inodeLocked returns the inode of a file, which it makes if there is none. mu is held.
func (c *Client) inodeLocked(id ID) *inode {
	n := c.inodes[id]
	if n == nil {
		n = &inode{c: c, id: id, mu: newRWLock()}
		c.inodes[id] = n
	}
	return n
}

// unname begins to take the name of a file, and reports whether the file is open here. Those who
// open it from now on wait for named. One at a time takes the name.
func (c *Client) unname(ctx context.Context, id ID) (n *inode, inUse bool, err error) {
	for {
		c.mu.Lock()
		n = c.inodeLocked(id)
		other := n.unnaming
		if other == nil {
			n.unnaming = make(chan struct{})
			inUse = n.users > 0
			c.mu.Unlock()
			return n, inUse, nil
		}
		c.mu.Unlock()
		if err := await(ctx, other); err != nil {
			return nil, false, err
		}
	}
}

// named ends what unname has begun. gone: the file has no name any more.
func (n *inode) named(gone bool) {
	if gone {
		n.removed.Store(true)
	}
	n.c.mu.Lock()
	close(n.unnaming)
	n.unnaming = nil
	n.c.mu.Unlock()
	if !n.inUse() {
		n.releaseIfUnused()
	}
}

// await waits until something is closed; nil counts as closed.
func await(ctx context.Context, closed <-chan struct{}) error {
	if closed == nil {
		return nil
	}
	select {
	case <-closed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// leave ends one use, and reports whether it was the last. The file is held for a while after that,
// unless it has no name any more, or another client waits for it.
func (n *inode) leave(writer bool) (last bool) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	if n.users--; writer {
		n.writers--
	}
	if lastWriter := writer && n.writers == 0; n.users == 0 || lastWriter {
		n.claimed = false
		n.reportLocked(true)
	}
	if writer && n.users > 0 && !n.keepsLocked() {
		go n.releaseIfUnused()
	}
	if last = n.users == 0; last && !n.removed.Load() {
		idle := n.c.cfg.Idle
		if n.isWanted() {
			idle = 0
		}
		n.timer = time.AfterFunc(idle, n.releaseIfUnused)
	}
	return last
}

// isWanted reports whether another client waits for the file.
func (n *inode) isWanted() bool { return time.Since(time.Unix(0, n.wanted.Load())) < wantedFor }

// keepsLocked reports whether the users need the lease. Readers do, so that nobody changes or
// removes the base image of a guest. But those who are left when the last writer has gone let
// another client have it: so QEMU hands a disk over at the end of a live migration. Client.mu is
// held.
func (n *inode) keepsLocked() bool {
	handsOver := n.written && n.writers == 0 && n.isWanted() && !n.removed.Load() && n.unnaming == nil
	return n.users > 0 && !handsOver
}

func (n *inode) keeps() bool {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.keepsLocked()
}

func (n *inode) hasWriters() bool {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.writers > 0
}

func (n *inode) inUse() bool {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.users > 0
}

// closeOne ends the use of one File. failure is the result of its last commit.
func (n *inode) closeOne(writer bool, failure error) error {
	last := n.leave(writer)
	if writer {
		n.endWriting(failure)
	}
	if last && n.removed.Load() {
		return n.release(false)
	}
	return nil
}

func (n *inode) releaseIfUnused() {
	if err := n.release(false); err != nil {
		n.c.cfg.Logger.Error("cannot close the file cleanly", "file", n.id, "error", err)
	}
}

// beginRelease decides whether the lease is given back. A user that comes later cannot prevent it.
func (n *inode) beginRelease(force bool) bool {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	n.closing = force || !n.keepsLocked()
	return n.closing
}

// staysHeld tells a user whether this client has the lease, and is not about to give it back.
func (n *inode) staysHeld() bool {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	v := n.leased.Load()
	return v != nil && !n.closing && !block.IsDead(v.Volume)
}

// release gives the lease back unless the users need it; with force, in any case. It forgets an
// inode without users.
func (n *inode) release(force bool) error {
	if !force && n.keeps() { // before waiting for mu, which would hold up all users
		return nil
	}
	n.mu.Lock()
	defer n.unlock()
	if !n.beginRelease(force) {
		return nil
	}
	err := n.commitSmall(n.c.alive)
	if v := n.volume; v != nil {
		err = errors.Join(err, v.close(n.removed.Load()))
	}
	n.discardSmall(err)
	n.volume = nil
	n.leased.Store(nil)
	n.modified.Store(0)
	unreported := n.losses.unreported() && !n.removed.Load() // the next Sync reports it
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	if n.closing = false; !unreported && n.users == 0 && n.unnaming == nil && n.c.inodes[n.id] == n {
		delete(n.c.inodes, n.id)
	}
	return err
}

// update adds what a record of some revision does not have yet. A volume's record has none: 0.
func (n *inode) update(i *Info, revision uint64) {
	if a := n.ahead.Load(); a != nil && (a.revision == math.MaxUint64 || revision != 0 && a.revision > revision) {
		i.Size = a.size
	}
	if at := n.modified.Load(); at != 0 {
		i.Modified, i.Changed = time.Unix(0, at), time.Unix(0, at)
	}
}
