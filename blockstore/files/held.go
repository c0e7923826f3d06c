package files

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"pstorage/blockstore/block"
)

// Held is an open file for a user who remembers what the file says, as the driver of a disk image
// remembers the image's tables. Hold takes the lease. Once that is lost, everything fails with
// block.ErrLostLease for good: another client may have changed the file. A File goes on with a new
// lease if it finds no sign of that.
//
// A Client has one Held of a file at a time, and no File beside it. All methods but Close may be
// called from any goroutine.
type Held struct {
	n     *inode
	v     *volume
	close sync.Once

	stamped atomic.Int64 // when Submit has last set the time of modification, in unix nanoseconds
}

// stampInterval is how far the time of modification may lag behind the writes of Submit. A Sync
// that has a new time to record takes a commit of the metadata servers, and twice as long.
const stampInterval = 10 * time.Second

// Hold opens a file, and takes its lease. If another client has that, it waits for some seconds,
// and fails with EBUSY. A small file becomes a volume.
func (c *Client) Hold(ctx context.Context, id ID) (*Held, error) {
	f, err := c.Open(ctx, id)
	if err != nil {
		return nil, err
	}
	h := &Held{n: f.(*file).inode}
	if err := h.n.hold(ctx); err != nil {
		_ = f.Close() // nothing was written
		return nil, err
	}
	h.n.mu.RLock()
	defer h.n.mu.RUnlock()
	h.v = h.n.volume
	return h, nil
}

// shared calls do while the length stays.
func (h *Held) shared(do func() error) error {
	h.n.mu.RLock()
	defer h.n.mu.RUnlock()
	return h.checked(do)
}

// alone calls do while nobody else uses the file.
func (h *Held) alone(do func() error) error {
	h.n.mu.Lock()
	defer h.n.unlock()
	return h.checked(do)
}

// checked calls do, and says so if the lease is lost. The metadata servers' refusals do not.
func (h *Held) checked(do func() error) error {
	if h.n.volume != h.v {
		return block.ErrLostLease
	}
	err := do()
	if err != nil && !errors.Is(err, block.ErrLostLease) && h.Lost() {
		err = fmt.Errorf("%w: %w", block.ErrLostLease, err)
	}
	return err
}

// Size returns the length.
func (h *Held) Size() (size int64, err error) {
	err = h.shared(func() error {
		size = h.v.length
		return nil
	})
	return size, err
}

// ReadAt implements io.ReaderAt.
func (h *Held) ReadAt(p []byte, offset int64) (int, error) { return h.ReadFor(nil, p, offset) }

// ReadFor is ReadAt on behalf of a request in flight, with which it is hurried or dropped.
func (h *Held) ReadFor(by *block.Request, p []byte, offset int64) (n int, err error) {
	err = h.shared(func() (err error) {
		n, err = h.v.readAt(onBehalfOf(by), p, offset)
		return err
	})
	switch {
	case err != nil:
		return 0, err // callers such as io.ReadFull ignore an error that comes with all bytes
	case n < len(p):
		return n, io.EOF
	}
	return n, nil
}

// WriteAt implements io.WriterAt.
func (h *Held) WriteAt(p []byte, offset int64) (int, error) { return h.WriteFor(nil, p, offset) }

// WriteFor is WriteAt on behalf of a request in flight, with which it is hurried or dropped.
func (h *Held) WriteFor(by *block.Request, p []byte, offset int64) (int, error) {
	within := false
	err := h.shared(func() error {
		within = offset+int64(len(p)) <= h.v.length && (offset|int64(len(p)))%sector == 0
		if !within {
			return nil
		}
		return h.v.writeWithin(onBehalfOf(by), p, offset)
	})
	if err == nil && !within {
		err = h.alone(func() error { return h.v.writeExclusive(onBehalfOf(by), p, offset) })
	}
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

// Submit serves whole sectors within the file, as a block device does. Nobody may shorten the file
// meanwhile.
func (h *Held) Submit(batch []*block.Request) {
	for _, r := range batch {
		if r.Op != block.Read {
			h.stamp()
			h.v.changes.Add(1)
			break
		}
	}
	h.v.Submit(batch)
}

// stamp notes that the file is being modified. The first write always counts.
func (h *Held) stamp() {
	now := time.Now().UnixNano()
	if since := now - h.stamped.Load(); since < 0 || since > int64(stampInterval) {
		h.v.modify()
		h.stamped.Store(now)
	}
}

// Truncate sets the length. What is added reads as zeros.
func (h *Held) Truncate(size int64) error {
	return h.alone(func() error { return h.v.truncate(context.Background(), size) })
}

// Zero makes whole sectors within the file read as zeros, and frees their space.
func (h *Held) Zero(offset, length int64) error { return h.ZeroFor(nil, offset, length) }

// ZeroFor is Zero on behalf of a request in flight, with which it is hurried or dropped.
func (h *Held) ZeroFor(by *block.Request, offset, length int64) error {
	return h.shared(func() error {
		if (offset|length)%sector != 0 || offset+length > h.v.length {
			return syscall.EINVAL
		}
		return h.v.punch(onBehalfOf(by), offset, length)
	})
}

// Sync returns when everything that was written before is durable, the length too.
func (h *Held) Sync() error {
	if err := h.shared(func() error { return nil }); err != nil {
		return err
	}
	return h.v.sync(context.Background(), func() (length, tainted int64) {
		h.n.mu.RLock()
		defer h.n.mu.RUnlock()
		return h.v.length, h.v.tainted
	})
}

// OnWanted has f called when another client asks for the file, until stop is called. f must not
// block.
func (h *Held) OnWanted(f func()) (stop func()) { return h.v.OnWanted(f) }

// SuspendLimits is blockstore.Volume.SuspendLimits.
func (h *Held) SuspendLimits(period time.Duration) { h.v.SuspendLimits(period) }

// WritesThrough is blockstore.Volume.WritesThrough.
func (h *Held) WritesThrough() bool { return h.v.WritesThrough() }

// ServesInitiators is blockstore.Volume.ServesInitiators.
func (h *Held) ServesInitiators(yes bool) { h.v.ServesInitiators(yes) }

// Lost reports whether the lease is lost.
func (h *Held) Lost() bool { return block.IsDead(h.v.Volume) }

// Close makes everything durable, and gives the lease back at once.
func (h *Held) Close() (err error) {
	h.close.Do(func() {
		h.n.leave(true)
		err = h.n.release(false)
	})
	return err
}
