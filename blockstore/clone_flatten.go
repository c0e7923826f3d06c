package blockstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// flattenRate is how many bytes per second flattening copies at most, also if recovery has no
// limit.
const flattenRate = 128 << 20

// flattener copies into a clone what the clone still reads from its parent. Then it has the
// metadata servers forget the parent, and closes it here.
//
// The volume reads from the parent until the metadata servers have confirmed that they forgot it.
// The client asks them to forget it only when all data of the parent are in the clone, on stable
// storage. So flattening may be interrupted at any point without harm.
type flattener struct {
	v       *Volume
	mu      sync.Mutex
	open    bool // the volume is open; an order that comes before only sets wanted
	wanted  bool
	running bool

	copied  atomic.Int64 // offset in bytes that it has reached
	space   spaceClaim
	telling atomic.Bool // all is copied, and the metadata servers may have been told
}

// Flattening reports how far the volume has been flattened, in bytes of its parent. on: flattening
// is in progress here.
func (v *Volume) Flattening() (done, all int64, on bool) {
	u, f := v.parent.Load(), &v.flatten
	f.mu.Lock()
	on = f.wanted && u != nil
	f.mu.Unlock()
	if !on {
		return 0, 0, false
	}
	return f.copied.Load(), u.size, true
}

// handleOrder carries out the leader's order to flatten the volume, or to stop flattening it.
func (f *flattener) handleOrder(cancel bool) {
	if cancel {
		f.stop()
		return
	}
	f.start()
}

func (f *flattener) start() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wanted = true
	f.begin()
}

// volumeOpened starts flattening if it was ordered while the volume was being opened.
func (f *flattener) volumeOpened() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.open = true
	f.begin()
}

// begin starts the goroutine that flattens, if it is wanted and not running. mu is held.
func (f *flattener) begin() {
	v := f.v
	if !f.open || !v.beginInternal() {
		return
	}
	defer v.requestsDone(1)
	f.wanted = f.wanted && v.parent.Load() != nil
	if f.wanted && !f.running {
		f.running = true
		v.wg.Go(f.run)
	}
}

func (f *flattener) stop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wanted = false
}

// isWanted reports whether flattening is still wanted and possible.
func (f *flattener) isWanted() bool {
	v := f.v
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.wanted && !v.closed.Load() && !v.lease.lost.Load()
}

// goesOn is isWanted for the flattening goroutine, which ends when it returns false.
func (f *flattener) goesOn() bool {
	v := f.v
	f.mu.Lock()
	defer f.mu.Unlock()
	f.running = f.wanted && !v.closed.Load() && !v.lease.lost.Load()
	return f.running
}

func (f *flattener) run() {
	v := f.v
	v.log.Info("flattening started")
	for backoff := retry.NewBackoff(firstBackoff, lastBackoff); f.goesOn(); {
		err := f.copyAll(v.parent.Load().snapshot().levels(), f.copyPart)
		if err == nil {
			f.reportDone()
			f.stop()
			continue
		}
		if !errors.Is(err, errFlattenEnds) {
			v.warner.warn(v.log, "flattening stalled", "error", err)
			v.sleep(backoff.NextBackOff())
		}
	}
}

var (
	errFlattenEnds = errors.New("flattening was canceled")
	errTooMany     = errors.New("more extents than blocks")
	errLostAgain   = errors.New("writes were lost during flattening")

	errUnreadablePack = errors.New("packed data of the parent is unreadable, and may still be recovered")
)

// allocatedParts returns, in ascending order, the offsets of the parts of a size in which any of
// the levels has a chunk. A snapshot's map has all of its chunks from the time that it is opened.
func allocatedParts(levels []*Snapshot, size int64) (offsets []int64) {
	for _, s := range levels {
		s.mu.Lock()
		for index := range s.chunks {
			start := int64(index) << s.shift
			for at := start - start%size; at < start+1<<s.shift; at += size {
				offsets = append(offsets, at)
			}
		}
		s.mu.Unlock()
	}
	slices.Sort(offsets)
	return slices.Compact(offsets)
}

// copyAll calls copyPart for each part of the parent that is allocated in one of the levels, and
// then flushes the whole volume. Otherwise a copied block could become absent again, if all
// replicas lost power before it was flushed.
func (f *flattener) copyAll(levels []*Snapshot, copyPart func(u *parent, at, n int64, pace *time.Time) error) error {
	v := f.v
	if err := v.flushOwn(v.ctx); err != nil { // an earlier holder's unflushed writes could be lost later without being counted here
		return err
	}
	u, losses := v.parent.Load(), v.metrics.losses.Load()
	pace, size := time.Now(), min(v.chunkSize(), wire.MaxSums*block.Size)
	for _, at := range allocatedParts(levels, size) {
		if at >= u.size {
			break
		}
		f.copied.Store(at)
		if err := copyPart(u, at, min(size, u.size-at), &pace); err != nil {
			return err
		}
	}
	if err := v.flushOwn(v.ctx); err != nil { // the loss may be older than the copies: the count tells
		return err
	}
	if v.metrics.losses.Load() != losses {
		return errLostAgain
	}
	return nil
}

// copyPart copies the absent blocks in a part of a chunk, unit by unit.
func (f *flattener) copyPart(u *parent, at, n int64, pace *time.Time) error {
	v := f.v
	if !u.mayShow(at, n) {
		return nil
	}
	ctx, cancel := context.WithTimeout(v.filler.ctx, snapshotWait)
	defer cancel()
	below := extents{limit: int(wholeBlocks(n)/block.Size) + maxDepth} // a snapshot may end within a block
	if err := u.addExtents(ctx, &below, at, n); err != nil {
		return err
	}
	if below.full {
		return errTooMany
	}
	for _, x := range below.list {
		for from, end := x.Offset, wholeBlocks(x.Offset+x.Length); x.Allocated && from < end; {
			k := min(end-from, wire.MaxData-from%wire.MaxData)
			copied, err := f.copyUnit(from, k)
			if err != nil {
				return err
			}
			f.pace(pace, copied)
			from += k
		}
	}
	return nil
}

// copyUnit locks a range, and copies its absent blocks. The parent has data in all of the range.
func (f *flattener) copyUnit(at, n int64) (copied int64, err error) {
	codes, err := f.v.confirmedCodes(f.v.filler.ctx, at, n, false)
	if err != nil || !slices.Contains(codes, chunk.Absent) {
		return 0, err
	}
	if err := f.awaitSpace(n); err != nil {
		return 0, err
	}
	err = f.locked(at, n, func() (err error) {
		copied, err = f.copyAbsent(at, n)
		return err
	})
	return copied, err
}

// awaitSpace waits until flattening may copy n bytes. The leader itself checks the space of the
// copies that merge levels.
func (f *flattener) awaitSpace(n int64) error {
	if f != &f.v.flatten {
		return nil
	}
	return f.space.await(f.v.ctx, n, func(bool) error {
		if !f.isWanted() {
			return errFlattenEnds
		}
		return nil
	})
}

// locked calls write while it has a range locked, and no snapshot holds writes back.
func (f *flattener) locked(at, n int64, write func() error) error {
	v := f.v
	if !v.beginInternal() {
		return errFlattenEnds
	}
	defer v.requestsDone(1)
	if !f.enterGate() {
		return errFlattenEnds
	}
	defer v.gate.leave()
	locks := v.lockRange(at, n)
	defer v.unlockRange(locks)
	return write()
}

// copyAbsent copies the absent blocks of a locked range.
func (f *flattener) copyAbsent(at, n int64) (copied int64, err error) {
	codes, err := f.v.confirmedCodes(f.v.filler.ctx, at, n, true)
	if err != nil {
		return 0, err
	}
	for i := 0; i < len(codes); {
		run := 1
		for i+run < len(codes) && kindOfCode(codes[i+run]) == kindOfCode(codes[i]) {
			run++
		}
		if codes[i] == chunk.Absent {
			if err := f.copyBlocks(at+int64(i)*block.Size, int64(run)*block.Size); err != nil {
				return copied, err
			}
			copied += int64(run) * block.Size
		}
		i += run
	}
	return copied, nil
}

// copyBlocks copies blocks within a locked range. Blocks that are lost in the parent become lost in
// the clone, too.
func (f *flattener) copyBlocks(at, n int64) error {
	v := f.v
	lost, err := f.copyReadable(nil, at, n)
	if err == nil && len(lost) > 0 && f == &v.flatten { // the leader discards an unfinished copy instead
		err = f.checkUnrecoverable()
	}
	for err == nil && len(lost) > 0 {
		run := int64(1)
		for run < int64(len(lost)) && lost[run] == lost[0]+run*block.Size {
			run++
		}
		err = v.runPart(&block.Request{Flags: internal | block.Atomic | writeAsLost}, block.Write, lost[0], run*block.Size, make([]byte, run*block.Size))
		lost = lost[run:]
	}
	return err
}

// checkUnrecoverable fails if a pack of the parent may be kept for its lost blocks, because
// recover-packed would not restore them in the clone. The leader cancels the flattening when it
// keeps a pack, which it decides before it reports the loss and the packs as complete.
func (f *flattener) checkUnrecoverable() error {
	ctx, cancel := context.WithTimeout(f.v.ctx, rpcTimeout)
	defer cancel()
	switch info, err := f.v.c.meta.Lookup(ctx, &metapb.LookupRequest{Id: f.v.file}); {
	case err != nil || info.Packing == nil:
		return err
	case !info.Flattening:
		f.stop()
		return errFlattenEnds
	case info.LostBlocks == 0 || info.Packing.Degraded > 0:
		return errUnreadablePack
	}
	return nil
}

// copyReadable copies the blocks that can be read, and appends the offsets of lost ones to lost.
func (f *flattener) copyReadable(lost []int64, at, n int64) ([]int64, error) {
	v := f.v
	r := &block.Request{Op: block.Read, Offset: at, Length: n, Data: make([]byte, n)}
	v.runLocked(r)
	switch {
	case r.Err == nil:
		return lost, v.runPart(&block.Request{Flags: internal}, block.Write, at, n, r.Data)
	case !errors.Is(r.Err, block.ErrLostData):
		return lost, fmt.Errorf("cannot copy %d bytes at offset %d: %w", n, at, r.Err)
	case n == block.Size:
		return append(lost, at), nil
	}
	half := wholeBlocks(n / 2)
	lost, err := f.copyReadable(lost, at, half)
	if err != nil {
		return lost, err
	}
	return f.copyReadable(lost, at+half, n-half)
}

// enterGate counts a write of the flattener's own, as soon as no snapshot holds writes back.
func (f *flattener) enterGate() bool {
	v := f.v
	for f.isWanted() {
		if v.gate.tryEnter() {
			return true
		}
		v.sleep(firstBackoff)
	}
	return false
}

// maxCopied returns how many bytes per second flattening may copy: flattenRate, or the limit of
// recovery if that is lower.
func (c *Client) maxCopied() int64 {
	if limit := c.copyRate.Load(); limit > 0 {
		return int64(min(limit, flattenRate))
	}
	return flattenRate
}

// pace waits until the rate allows the next copy. It returns early if the rate changes or
// flattening is no longer wanted.
func (f *flattener) pace(next *time.Time, copied int64) {
	v := f.v
	if now := time.Now(); next.Before(now) {
		*next = now
	}
	rate := v.c.maxCopied()
	*next = next.Add(time.Duration(float64(copied) / float64(rate) * float64(time.Second)))
	for time.Until(*next) > firstBackoff {
		if v.sleep(min(time.Until(*next), renewInterval)); rate != v.c.maxCopied() || !f.isWanted() {
			*next = time.Now()
		}
	}
}

// reportDone has the metadata servers forget the volume's parent. Only their answer shows that they
// have. Until it comes the client repeats the call, and the volume reads from the parent.
func (f *flattener) reportDone() {
	v := f.v
	f.telling.Store(true)
	for backoff := retry.NewBackoff(firstBackoff, lastBackoff); !v.lease.lost.Load() && v.ctx.Err() == nil; {
		ctx, cancel := context.WithTimeout(v.ctx, rpcTimeout)
		_, err := v.c.meta.Flattened(ctx, &metapb.FlattenedRequest{Client: v.c.me, File: v.file, Epoch: v.epoch})
		cancel()
		switch status.Code(err) {
		case codes.OK:
			v.log.Info("volume flattened")
			v.leaveParent()
			return
		case codes.FailedPrecondition, codes.NotFound:
			f.telling.Store(false)
			v.log.Warn("the metadata servers rejected the flattened volume", "error", err)
			return
		}
		v.warner.warn(v.log, "cannot report that flattening is complete", "error", err)
		v.sleep(backoff.NextBackOff())
	}
}
