package files

import (
	"context"
	"errors"
	"time"

	"pstorage/blockstore/block"
)

// Sync implements File.
func (f *file) Sync(ctx context.Context) error {
	err := f.settle(ctx, (*volume).sync)
	return errors.Join(f.losses.forSync(&f.seen), err)
}

// Commit implements File.
func (f *file) Commit(ctx context.Context) error {
	err := f.settle(ctx, (*volume).publish)
	return errors.Join(f.losses.forCommit(&f.seen), err)
}

// settle commits a small file, or calls do for a volume. Lost writes are in losses afterwards.
func (n *inode) settle(ctx context.Context, do func(*volume, context.Context, bounds) error) error {
	if err := n.mu.RLockContext(ctx); err != nil { // a guest's flush does not hold up its reads and writes
		return err
	}
	v := n.volume
	n.mu.RUnlock()
	if v == nil || block.IsDead(v.Volume) {
		if err := n.mu.LockContext(ctx); err != nil {
			return err
		}
		n.dropIfLost()
		err := errors.Join(n.stale, n.commitSmall(ctx))
		v = n.volume
		if n.unlock(); err != nil || v == nil {
			return err
		}
	}
	return do(v, ctx, func() (length, tainted int64) {
		n.mu.RLock()
		defer n.mu.RUnlock()
		return v.length, v.tainted
	})
}

// commitSoon starts the timer if a small file's content or a volume's length is not on record.
// Linux does not pass sync(2) and syncfs(2) on to a mount, so nobody may ever ask for that. mu is
// held exclusively.
func (n *inode) commitSoon() {
	pending := n.small != nil && n.small.dirty || n.volume != nil && n.volume.lengthPending()
	if pending && !n.commitArmed && n.c.alive.Err() == nil {
		n.commitArmed = true
		time.AfterFunc(n.c.cfg.CommitDelay, n.commitLate)
	}
}

// commitLate commits what nobody has committed for a while. After a failure the changes are either
// still pending or recorded as lost, so the next Sync or Commit reports it.
func (n *inode) commitLate() {
	if err := n.settle(n.c.alive, (*volume).publish); err != nil {
		n.c.cfg.Logger.Debug("cannot commit the file", "file", n.id, "error", err)
	}
	n.mu.Lock()
	defer n.unlock()
	n.commitArmed = false
	n.commitSoon()
}
