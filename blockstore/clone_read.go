package blockstore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"pstorage/blockstore/block"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
)

// filler reads absent blocks of a clone from its parent, for fragments that could not be sent there
// directly (clone_read_direct.go). The fragment keeps its range locked meanwhile. So no write comes
// between the chunk server's answer, which says which blocks are absent, and the read from the
// parent.
type filler struct {
	ctx    context.Context // ends when no fragment waits any more
	cancel context.CancelFunc

	mu      sync.Mutex
	queue   fragmentList
	readers int
}

// maxFills is how many fragments of a volume are filled at a time. It is as many as front ends let
// in, since each may wait for a chunk that cannot be reached.
const maxFills = 4096

// openParent opens the snapshot that a clone reads from. A takeover by recovery needs it only to
// clear what lies beyond the end of the file (settleLength).
func (v *Volume) openParent(ctx context.Context, file *metapb.FileInfo) error {
	if v.opt.brief && file.Capacity <= file.Size {
		return nil
	}
	u, err := v.c.openParent(ctx, file, 0)
	v.parent.Store(u)
	return err
}

// leaveParent gives up the parent. A read from it that is in flight fails, and is repeated on a
// volume without a parent.
func (v *Volume) leaveParent() {
	if u := v.parent.Swap(nil); u != nil {
		v.c.leave(u)
	}
}

// cloneFlag returns the flag that tells chunk servers that absent blocks of this file may have data
// in a parent.
func (v *Volume) cloneFlag() uint8 {
	if v.parent.Load() != nil {
		return wire.FlagClone
	}
	return 0
}

// mayShow reports whether the parent may have data in a fragment's range.
func (v *Volume) mayShow(f *fragment) bool {
	u := v.parent.Load()
	return u != nil && u.mayShow(v.place(f), int64(f.length))
}

// place returns a fragment's offset in the volume.
func (v *Volume) place(f *fragment) int64 { return int64(f.ch.index)<<v.shift + int64(f.offset) }

// window returns the destination of a fragment's read.
func (v *Volume) window(f *fragment) window {
	offset, length := f.blocks()
	return window{int64(f.ch.index)<<v.shift + int64(offset), f.target(int(length))}
}

// fill has some blocks of a fragment read from the parent. ch.mu is held.
func (v *Volume) fill(b *batch, f *fragment, missing wire.BlockSet) {
	if f.missing = missing; !v.readDirectly(b, f) {
		v.queueFill(f)
	}
}

// fillRest handles the replies to a read that the volume's own replica has served. It reports
// whether the fragment still needs blocks of the parent, and has passed it on. ch.mu is held.
func (v *Volume) fillRest(b *batch, f *fragment) bool {
	if len(f.calls) == 1 && v.parent.Load() == nil {
		return false
	}
	missing := absentIn(&f.calls[0].Call).Without(f.calls[0].Skip)
	if failed := unread(f.calls[1:]); !failed.Empty() {
		f.missing = missing.Or(failed)
		v.queueFill(f)
		return true
	}
	if missing.Empty() || !v.mayShow(f) {
		return false
	}
	v.askAbsent(f.ch, f)
	v.fill(b, f, missing)
	return true
}

// queueFill has a goroutine fill the fragment, as that waits for each answer.
func (v *Volume) queueFill(f *fragment) {
	fl := &v.filler
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.queue.push(f)
	if fl.readers < maxFills {
		fl.readers++
		v.wg.Go(v.fillAll)
	}
}

func (fl *filler) next() *fragment {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	f := fl.queue.pop()
	if f == nil {
		fl.readers--
	}
	return f
}

func (v *Volume) fillAll() {
	for f := v.filler.next(); f != nil; f = v.filler.next() {
		err := v.fillFragment(f)
		b := v.newBatch()
		ch := f.ch
		ch.mu.Lock()
		var ready fragmentList
		if err != nil && v.parent.Load() == nil {
			ready.push(f) // the clone was flattened meanwhile and has all blocks itself
		} else {
			if err != nil {
				f.err = v.on(ch, err)
			}
			v.finishFragment(b, ch, f, &ready)
		}
		v.issueAll(b, ch, &ready)
		ch.mu.Unlock()
		v.finishBatch(b)
	}
}

var errFlattened = errors.New("the volume no longer has a parent")

// fillFragment reads a fragment's missing blocks from the parent.
func (v *Volume) fillFragment(f *fragment) error {
	u := v.parent.Load()
	if u == nil {
		return errFlattened
	}
	err := v.readParent(u, v.window(f), f.missing)
	if err == nil {
		f.copyOut()
	}
	return err
}

// readParent reads from the volume's parent. It retries for as long as requests may wait.
func (v *Volume) readParent(u *parent, w window, want wire.BlockSet) error {
	for begun := time.Now(); ; {
		err := v.tryParent(u, w, want)
		switch {
		case err == nil:
			return nil
		case v.lease.lost.Load():
			return block.ErrLostLease
		case v.shut.Load(), v.filler.ctx.Err() != nil:
			return block.ErrClosed
		case errors.Is(err, block.ErrClosed) && v.flatten.telling.Load(): // flattening has copied all data: blocks still absent are zeros
			w.clearFrom(0, want)
			return nil
		case errors.Is(err, block.ErrClosed): // the parent cannot be deleted while it has this child
			return fmt.Errorf("%w: %v", block.ErrIO, err)
		case !errors.Is(err, block.ErrUnavailable), v.opt.WaitLimit > 0 && time.Since(begun) >= v.opt.WaitLimit:
			return err
		}
		v.warner.warn(v.log, "cannot read the volume's parent", "error", err)
	}
}

func (v *Volume) tryParent(u *parent, w window, want wire.BlockSet) error {
	limit := snapshotWait
	if v.opt.WaitLimit > 0 {
		limit = min(limit, v.opt.WaitLimit)
	}
	ctx, cancel := context.WithTimeout(v.filler.ctx, limit)
	defer cancel()
	return u.readWindow(ctx, w, want)
}
