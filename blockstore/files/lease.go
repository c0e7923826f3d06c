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
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

// heldPause is the pause before a file is asked for again that another client holds.
const heldPause = 200 * time.Millisecond

// errBeside: another client holds the file, which can be read beside it.
var errBeside = errors.New("the file is in use by another client")

// load finds out which form the content has. It takes the lease of a volume, or for a write the
// claim on a small file. If another client has that, writes wait for a while, and reads get
// errBeside. mu is held exclusively.
func (n *inode) load(ctx context.Context, write bool) error {
	if n.dropIfLost(); n.stale != nil {
		return n.stale
	}
	claimed := n.isClaimed()
	needsClaim := write && !claimed
	if usable := n.hasCurrentSmall() && !needsClaim; usable || n.volume != nil {
		return nil
	}
	newest := n.newest.Load()
	err := n.reload(ctx, write, claimed)
	if err == nil { // the readers of a removed file may never get that revision
		n.newest.CompareAndSwap(newest, 0)
	}
	return err
}

// reload is the part of load that asks the metadata servers.
func (n *inode) reload(ctx context.Context, write, claimed bool) error {
	fetch := n.fetch
	if write && !claimed {
		fetch = n.claim
	}
	asked := time.Now()
	rep, err := fetch(ctx)
	s := n.small
	switch {
	case Errno(err) == syscall.ENOENT && (claimed || n.dropped != nil):
		return n.becomeStale("the file was deleted")
	case Errno(err) == syscall.ENOENT && !write && n.keepRemoved():
		return nil
	case err != nil:
		return err
	case !rep.Inode.Small:
		if !claimed {
			n.discardSmall(syscall.ESTALE)
		}
		return n.loadVolume(ctx, write || claimed || n.dropped != nil) // a writer does not read beside its successor
	case s != nil && s.revision == rep.Inode.Revision:
		s.since = asked
		return nil
	case s != nil && claimed && !n.c.cfg.LeftOut.Has(rules.R18compare):
		return n.becomeStale("another client has modified the file")
	}
	n.discardSmall(syscall.ESTALE)
	n.setSmall(rep, asked)
	return nil
}

// loadVolume is load for a file that is not small.
func (n *inode) loadVolume(ctx context.Context, write bool) error {
	f, err := n.c.cfg.Meta.Lookup(ctx, &metapb.LookupRequest{Id: uint64(n.id)})
	if err != nil {
		return err
	}
	held := f.Holder != "" && f.Holder != uuid.UUID(n.c.cfg.Identity.ID).String()
	if !write && (held || n.isWanted() && !n.hasWriters()) { // a reader does not take back what it has handed over
		return errBeside
	}
	if !write {
		if err = n.openVolumeWithin(ctx, 0); Errno(err) == syscall.EBUSY {
			return errBeside
		}
		return err
	}
	err = n.openVolume(ctx)
	if err != nil && held && (Errno(err) == syscall.ETIMEDOUT || errors.Is(ctx.Err(), context.DeadlineExceeded)) { // the holder was waited for
		err = fmt.Errorf("%w: held by %s on %s: %w", syscall.EBUSY, f.Holder, f.HolderHost, err)
	}
	if n.dropped != nil && Errno(err) == syscall.EBUSY {
		return n.becomeStale("another client is using the file")
	}
	return err
}

// dropIfLost closes the volume if its lease is lost. mu is held exclusively.
func (n *inode) dropIfLost() {
	v := n.volume
	if v == nil || !block.IsDead(v.Volume) {
		return
	}
	v.abandon(block.ErrLostLease)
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
	err := fmt.Errorf("file %d: %w: the lease was lost, and %s", n.id, syscall.ESTALE, why)
	n.dropped = nil
	n.discardSmall(err)
	n.setClaimed(false)
	if n.hasWriters() {
		n.stale = err
		n.c.cfg.Logger.Error("applications that have the file open for writing must close it", "error", err)
	}
	return err
}

// endWriting lets the file be used anew when the last writer has closed it. Changes that the writer
// could not commit are discarded: failure has told it so.
func (n *inode) endWriting(failure error) {
	if n.hasWriters() {
		return
	}
	n.mu.Lock()
	defer n.unlock()
	if n.hasWriters() {
		return
	}
	n.dropped, n.stale = nil, nil
	if failure != nil && n.small != nil && n.small.dirty {
		n.discardSmall(failure)
	}
}

// continues reports whether a volume that was just opened is the file as its writers here have left
// it (R18). mu is held exclusively.
func (n *inode) continues(ctx context.Context, v *volume) (bool, error) {
	switch {
	case n.c.cfg.LeftOut.Has(rules.R18compare):
	case n.dropped != nil:
		return v.resumes(n.dropped), nil
	case n.small != nil && (n.small.dirty || n.isClaimed()):
		return v.contains(ctx, n.small.committed)
	}
	return true, nil
}

// adopt makes a volume that was just opened the file's content. mu is held exclusively.
func (n *inode) adopt(ctx context.Context, opened *blockstore.Volume) error {
	v := newVolume(n, opened)
	if same, err := n.continues(ctx, v); err != nil || !same {
		if err == nil {
			n.modified.Store(0)
			err = n.becomeStale("the file may have been modified by another host")
		}
		v.cancel()
		return errors.Join(err, opened.CloseUnchanged())
	}
	s := n.small
	n.small, n.volume, n.dropped = nil, v, nil
	n.leased.Store(v) // the write that has opened it may wait for space before it releases mu
	n.lastSmall.Store(nil)
	n.version.Add(1)
	n.setClaimed(false)
	v.OnLoss(func() { v.lose(block.ErrLostWrites) })
	v.OnWanted(func() {
		n.wanted.Store(time.Now().UnixNano())
		go n.releaseIfUnused()
	})
	if s == nil || !s.dirty {
		return nil
	}
	err := v.replace(context.WithoutCancel(ctx), s.data)
	if err != nil {
		v.lose(err)
	}
	return err
}

// openVolume takes the lease, and waits for a while if another client has it. mu is held
// exclusively.
func (n *inode) openVolume(ctx context.Context) error { return n.openVolumeWithin(ctx, n.c.cfg.Wait) }

func (n *inode) openVolumeWithin(ctx context.Context, wait time.Duration) error {
	options := blockstore.OpenOptions{File: uint64(n.id), SetsLength: true, Now: true, RoomWait: n.c.cfg.RoomWait}
	if n.dropped != nil {
		options.Resumes = n.dropped.DataEpoch()
	}
	var opened *blockstore.Volume
	err := whileBusy(ctx, wait, func() (err error) {
		opened, err = n.c.cfg.Store.Open(ctx, fmt.Sprint("file ", n.id), options)
		return err
	})
	if err != nil {
		return err
	}
	if n.c.cfg.Mount && n.hasWriters() { // a target may have been started while this host was unreachable (LUNlease)
		if _, err := n.register(ctx, &metapb.OpenInodeRequest{State: n.c.opens.reading(n.id), Write: true}); err != nil {
			return errors.Join(err, opened.CloseUnchanged())
		}
	}
	return n.adopt(ctx, opened)
}

// whileBusy repeats a call for up to wait while it fails with EBUSY.
func whileBusy(ctx context.Context, wait time.Duration, call func() error) error {
	for end := time.Now().Add(wait); ; {
		err := call()
		if Errno(err) != syscall.EBUSY || !time.Now().Before(end) {
			return err
		}
		if !retry.Wait(ctx.Done(), heldPause) {
			return err
		}
	}
}

// hold makes a volume of the file, and takes the lease.
func (n *inode) hold(ctx context.Context) error {
	if err := n.mu.LockContext(ctx); err != nil {
		return err
	}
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
