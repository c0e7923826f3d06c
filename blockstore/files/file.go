package files

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
)

// maxExtents is how many extents Seek asks for at a time.
const maxExtents = 256

// file implements File.
type file struct {
	*inode
	writer bool
	closed atomic.Bool
	seen   lossCursor
}

// Close implements File.
func (f *file) Close() error {
	if f.closed.Swap(true) {
		return syscall.EBADF
	}
	var err error
	if f.writer {
		err = f.Commit(context.Background())
	}
	return errors.Join(err, f.closeOne(f.writer, err))
}

// Info implements File.
func (n *inode) Info(ctx context.Context) (Info, error) {
	return n.c.Stat(ctx, n.id)
}

// Version implements Versioned.
func (n *inode) Version(ctx context.Context) (uint64, error) {
	err := n.read(ctx, func() error { return nil })
	if errors.Is(err, errBeside) { // the holder may write at any time
		return n.version.Add(1), nil
	}
	return n.version.Load(), err
}

// change calls do with the content loaded, and mu held exclusively. If the lease turns out to be
// lost, it tries once more with a new one.
func (n *inode) change(ctx context.Context, do func() error) error {
	err := n.changeOnce(ctx, do)
	if errors.Is(err, block.ErrLostLease) {
		err = n.changeOnce(ctx, do)
	}
	return err
}

func (n *inode) changeOnce(ctx context.Context, do func() error) error {
	if err := n.mu.LockContext(ctx); err != nil {
		return err
	}
	defer n.unlock()
	defer n.commitSoon()
	if err := n.load(ctx, true); err != nil {
		return err
	}
	return do()
}

// read calls do with the content loaded, and mu held shared.
func (n *inode) read(ctx context.Context, do func() error) error {
	for retried, loaded := false, false; ; loaded = true {
		if err := n.mu.RLockContext(ctx); err != nil {
			return err
		}
		// A content that was loaded for this read serves it, however long that has taken.
		if n.volume != nil || n.hasCurrentSmall() || loaded && n.hasNewestSmall() {
			err := do()
			n.mu.RUnlock()
			if !errors.Is(err, block.ErrLostLease) || retried {
				return err
			}
			retried = true
		} else {
			n.mu.RUnlock()
		}
		if err := n.mu.LockContext(ctx); err != nil {
			return err
		}
		err := n.load(ctx, false)
		n.unlock()
		if err != nil {
			return err
		}
	}
}

// ReadAt implements File.
func (n *inode) ReadAt(ctx context.Context, p []byte, offset int64) (got int, err error) {
	if offset < 0 {
		return 0, syscall.EINVAL
	}
	err = n.read(ctx, func() (err error) {
		if n.volume == nil {
			got = n.small.readAt(p, offset)
			return nil
		}
		got, err = n.volume.readAt(ctx, p, offset)
		return err
	})
	if errors.Is(err, errBeside) {
		got, err = n.c.cfg.Store.ReadBeside(ctx, uint64(n.id), p, offset)
		if errors.Is(err, blockstore.ErrSmallFile) { // it is being moved to chunks
			err = syscall.EBUSY
		}
	}
	return got, err
}

// WriteAt implements File.
func (n *inode) WriteAt(ctx context.Context, p []byte, offset int64) error {
	if offset < 0 {
		return syscall.EINVAL
	}
	if done, err := n.writeWithin(ctx, p, offset); done {
		return err
	}
	return n.change(ctx, func() error { return n.write(ctx, p, offset) })
}

// writeWithin writes whole sectors within the length, beside other reads and writes. done: it
// could.
func (n *inode) writeWithin(ctx context.Context, p []byte, offset int64) (done bool, err error) {
	if err := n.mu.RLockContext(ctx); err != nil {
		return true, err
	}
	defer n.mu.RUnlock()
	v := n.volume
	if len(p) == 0 {
		return v != nil && !block.IsDead(v.Volume), nil
	}
	if v == nil || offset+int64(len(p)) > v.length || (offset|int64(len(p)))%sector != 0 {
		return false, nil
	}
	err = v.writeWithin(ctx, p, offset)
	return !errors.Is(err, block.ErrLostLease), err
}

// write writes anything anywhere. mu is held exclusively.
func (n *inode) write(ctx context.Context, p []byte, offset int64) error {
	if len(p) == 0 {
		return nil
	}
	if n.small != nil {
		if offset <= MaxSmall-int64(len(p)) {
			n.changeSmall(max(n.size(), offset+int64(len(p))), p, offset)
			return nil
		}
		if err := n.growWhenSpace(ctx); err != nil {
			return err
		}
	}
	return n.volume.writeExclusive(ctx, p, offset)
}

// size is the length. mu is held.
func (n *inode) size() int64 {
	if n.volume != nil {
		return n.volume.length
	}
	return int64(len(n.small.data))
}

// Append implements File.
func (n *inode) Append(ctx context.Context, p []byte) (at int64, err error) {
	err = n.change(ctx, func() error {
		at = n.size()
		return n.write(ctx, p, at)
	})
	return at, err
}

// Truncate implements File.
func (n *inode) Truncate(ctx context.Context, size int64) error {
	if size < 0 {
		return syscall.EINVAL
	}
	return n.change(ctx, func() error { return n.truncate(ctx, size) })
}

func (n *inode) truncate(ctx context.Context, size int64) error {
	if n.small != nil {
		if size <= MaxSmall {
			n.changeSmall(size, nil, 0)
			return nil
		}
		if err := n.growWhenSpace(ctx); err != nil {
			return err
		}
	}
	return n.volume.truncate(ctx, size)
}

// Allocate implements File.
func (n *inode) Allocate(ctx context.Context, offset, length int64, keep bool) error {
	if offset < 0 || length <= 0 {
		return syscall.EINVAL
	}
	return n.change(ctx, func() error {
		if keep || offset+length <= n.size() {
			return nil
		}
		return n.truncate(ctx, offset+length)
	})
}

// Punch implements File.
func (n *inode) Punch(ctx context.Context, offset, length int64) error {
	if offset < 0 || length <= 0 {
		return syscall.EINVAL
	}
	return n.change(ctx, func() error {
		end := min(offset+length, n.size())
		from, to := (offset+sector-1)/sector*sector, end/sector*sector
		if offset >= end {
			return nil
		}
		if n.small != nil || from >= to {
			return n.write(ctx, make([]byte, end-offset), offset)
		}
		// The partial sectors may need space, so they come before anything is discarded.
		if err := n.write(ctx, make([]byte, from-offset), offset); err != nil {
			return err
		}
		if err := n.write(ctx, make([]byte, end-to), to); err != nil {
			return err
		}
		return n.volume.punch(ctx, from, to-from)
	})
}

// Seek implements File.
func (n *inode) Seek(ctx context.Context, offset int64, data bool) (at int64, err error) {
	err = n.read(ctx, func() error {
		if offset < 0 || offset >= n.size() {
			return syscall.ENXIO
		}
		if n.volume != nil {
			at, err = n.volume.seek(ctx, offset, data)
			return err
		}
		if at = offset; !data {
			at = n.size()
		}
		return nil
	})
	if errors.Is(err, errBeside) { // what the holder has there may change at once: it all counts as data
		i, err := n.Info(ctx)
		switch {
		case err != nil:
			return 0, err
		case offset < 0 || offset >= i.Size:
			return 0, syscall.ENXIO
		case data:
			return offset, nil
		}
		return i.Size, nil
	}
	return at, err
}
