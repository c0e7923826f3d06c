package files

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/google/uuid"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

// heldPause is the pause before a file is asked for again that another client holds.
const heldPause = 200 * time.Millisecond

// errBeside: another client holds the file, which can be read beside it.
var errBeside = errors.New("another client holds the file")

// load finds out which form the content has, and takes the lease of a volume. If another client has
// that, writes wait for a while, and reads get errBeside. mu is held exclusively.
func (n *inode) load(ctx context.Context, write bool) error {
	if n.dropIfLost(); n.stale != nil {
		return n.stale
	}
	if n.volume != nil || n.small != nil && !n.small.old() {
		return nil
	}
	rep, err := n.c.cfg.Meta.ReadContent(ctx, &metapb.ReadContentRequest{File: uint64(n.id)})
	if err != nil {
		return err
	}
	if n.small = nil; rep.Small {
		n.small = &small{data: rep.Content, revision: rep.Revision, since: time.Now()}
		return nil
	}
	f, err := n.c.cfg.Meta.Lookup(ctx, &metapb.LookupRequest{Id: uint64(n.id)})
	if err != nil {
		return err
	}
	held := f.Holder != "" && f.Holder != uuid.UUID(n.c.cfg.Identity.ID).String()
	if !write && (held || n.isWanted() && !n.hasWriters()) { // a reader does not take back what it has handed over
		return errBeside
	}
	err = n.openVolume(ctx)
	if err != nil && held && (Errno(err) == syscall.ETIMEDOUT || errors.Is(ctx.Err(), context.DeadlineExceeded)) { // the holder was waited for
		err = fmt.Errorf("%w: held by %s on %s: %w", syscall.EBUSY, f.Holder, f.HolderHost, err)
	}
	if n.dropped != nil && Errno(err) == syscall.EBUSY {
		return n.becomeStale("another client uses it")
	}
	return err
}

// dropIfLost closes the volume if its lease is lost. mu is held exclusively.
func (n *inode) dropIfLost() {
	v := n.volume
	if v == nil || !block.IsDead(v.Volume) {
		return
	}
	if v.unsynced.Load() {
		n.lost = fmt.Errorf("file %d: %w: what was not synced", n.id, block.ErrLostLease)
	}
	_ = v.Close()
	n.volume = nil
	if n.hasWriters() {
		n.dropped = v
	}
}

// becomeStale ends all use of the file by those who have it open for writing. They remember what it
// said, as QEMU remembers the tables of an image, and would ruin what it has become. mu is held
// exclusively.
func (n *inode) becomeStale(why string) error {
	n.dropped = nil
	n.stale = fmt.Errorf("file %d: %w: the lease was lost, and %s", n.id, syscall.ESTALE, why)
	n.c.cfg.Logger.Error("programs that have the file open for writing must close it", "error", n.stale)
	return n.stale
}

// forgetStale lets the file be used anew when the last writer has closed it.
func (n *inode) forgetStale() {
	if n.hasWriters() {
		return
	}
	n.mu.Lock()
	defer n.unlock()
	if !n.hasWriters() {
		n.dropped, n.stale = nil, nil
	}
}

// adopt makes a volume that was just opened the file's content. After a lost lease it checks that
// the file is as this client has left it (R18). mu is held exclusively.
func (n *inode) adopt(opened *blockstore.Volume) error {
	v := newVolume(opened, &n.modified)
	if n.dropped != nil && !v.resumes(n.dropped) {
		n.modified.Store(0)
		return errors.Join(n.becomeStale("it may not be as this host has left it"), opened.CloseUnchanged())
	}
	n.small, n.volume, n.dropped = nil, v, nil
	v.OnWanted(func() {
		n.wanted.Store(time.Now().UnixNano())
		go n.releaseIfUnused()
	})
	return nil
}

// openVolume takes the lease, and waits for a while if another client has it. mu is held
// exclusively.
func (n *inode) openVolume(ctx context.Context) error {
	options := blockstore.OpenOptions{File: uint64(n.id), SetsLength: true, Now: true, RoomWait: n.c.cfg.RoomWait}
	if n.dropped != nil {
		options.Resumes = n.dropped.DataEpoch()
	}
	for end := time.Now().Add(n.c.cfg.Wait); ; {
		v, err := n.c.cfg.Store.Open(ctx, fmt.Sprint("file ", n.id), options)
		switch {
		case err == nil:
			return n.adopt(v)
		case Errno(err) != syscall.EBUSY || time.Now().After(end):
			return err
		}
		t := time.NewTimer(heldPause)
		select {
		case <-ctx.Done():
			t.Stop()
			return err
		case <-t.C:
		}
	}
}

// hold makes a volume of the file, and takes the lease.
func (n *inode) hold(ctx context.Context) error {
	n.mu.Lock()
	defer n.unlock()
	if err := n.load(ctx, true); err != nil || n.volume != nil {
		return err
	}
	return n.grow(ctx)
}

// grow makes a volume of a small file.
func (n *inode) grow(ctx context.Context) error {
	if err := n.commitSmall(ctx); err != nil {
		return err
	}
	if n.volume != nil {
		return nil
	}
	return n.openVolume(ctx)
}
