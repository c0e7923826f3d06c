package files

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
)

const (
	sector = block.SectorSize
	// leastStep and maxStep bound how far the capacity is raised at a time; in between it is an
	// eighth of the length.
	leastStep = 64 << 20
	maxStep   = 16 << 30
	// closeLimit is how long a file may take to be flushed when it is closed.
	closeLimit = 30 * time.Second
)

// volume is a file whose lease is held. inode.mu guards length and tainted.
type volume struct {
	*blockstore.Volume
	length   int64
	tainted  int64         // from length up to here, bytes may not be zeros
	modified *atomic.Int64 // as inode.modified
	losses   *losses
	aborts   *atomic.Uint64 // as inode.aborts
	changes  atomic.Uint64  // counts the operations that have changed data
	flushed  atomic.Uint64  // how many of them a flush has covered
	changed  atomic.Bool    // the user has changed the file under this lease
	record   record

	// alive bounds commits in place of the callers' contexts: the outcome of an abandoned commit is
	// unknown, and it could overtake a later one.
	alive  context.Context
	cancel context.CancelFunc

	transfers gatherer // of reads and writes
}

// record is what the metadata servers have of the length.
type record struct {
	mu             rwLock
	size, capacity int64
	published      atomic.Int64 // size, for those who must not wait for mu
	uncertain      bool         // the last commit has failed, and may have been carried out all the same

	cuts    int   // counts truncations, and writes beyond the end that have failed
	reverts int64 // if power fails, bytes from size up to here may be something else than zeros
}

// bounds returns length and tainted of a volume, for a caller that does not hold inode.mu.
type bounds func() (length, tainted int64)

func newVolume(n *inode, v *blockstore.Volume) *volume {
	size, capacity := v.Length()
	out := &volume{Volume: v, length: size, tainted: capacity, modified: &n.modified, losses: &n.losses, aborts: &n.aborts}
	out.alive, out.cancel = context.WithCancel(n.c.alive)
	r := &out.record
	r.mu, r.size, r.capacity, r.reverts = newRWLock(), size, capacity, capacity
	r.published.Store(size)
	return out
}

// lengthPending reports whether the file is longer than on record. inode.mu is held.
func (v *volume) lengthPending() bool { return v.length > v.record.published.Load() }

// lose records that acknowledged writes are lost.
func (v *volume) lose(cause error) {
	file, _, _ := v.Lease()
	v.losses.record(fmt.Errorf("file %d: unsynced writes may have been lost: %w", file, cause))
}

// abandon ends the use of the volume, and records a loss unless everything was synced. inode.mu is
// held exclusively.
func (v *volume) abandon(cause error) {
	if v.changes.Load() > v.flushed.Load() || v.lengthPending() {
		v.lose(cause)
	}
	v.cancel()
}

// resumes reports whether v goes on where an earlier volume of the file has lost its lease: nobody
// else has written since, and nothing is missing at the end (R18compare). inode.mu is held
// exclusively.
func (v *volume) resumes(earlier *volume) bool {
	return v.DataEpoch() == earlier.DataEpoch() && v.length == earlier.length
}

// modify notes that the user changes the file now.
func (v *volume) modify() {
	v.changed.Store(true)
	v.modified.Store(time.Now().UnixNano())
}

// commitLocked puts the length on record. record.mu is held.
func (v *volume) commitLocked(size, capacity int64) error {
	r, at := &v.record, v.modified.Load()
	if size == r.size && capacity == r.capacity && at == 0 && !r.uncertain {
		return nil
	}
	modified := time.Time{}
	if at != 0 {
		modified = time.Unix(0, at)
	}
	err := v.SetLength(v.alive, size, capacity, modified)
	if r.uncertain = err != nil; err != nil {
		return err
	}
	v.modified.CompareAndSwap(at, 0)
	r.size, r.capacity = size, capacity
	r.published.Store(size)
	return nil
}

// reserve raises the capacity before something is written there (R15reserve), in large steps as far
// as quotas allow.
func (v *volume) reserve(end int64) error {
	r := &v.record
	r.mu.Lock()
	defer r.mu.Unlock()
	if end <= r.capacity {
		return nil
	}
	step := min(max(end/8, leastStep), maxStep)
	err := v.commitLocked(r.size, (end+step+block.Size-1)/block.Size*block.Size)
	if number := Errno(err); number == syscall.EDQUOT || number == syscall.EINVAL {
		err = v.commitLocked(r.size, end)
	}
	if Errno(err) == syscall.EINVAL { // no volume is that long
		return fmt.Errorf("%w: %w", syscall.EFBIG, err)
	}
	return err
}

// extend makes the file longer. What lies between the old and the new end reads as zeros
// (R15zero). inode.mu is held exclusively.
func (v *volume) extend(ctx context.Context, size int64) error {
	if size <= v.length {
		return nil
	}
	if err := v.reserve(size); err != nil {
		return err
	}
	if err := v.clear(ctx, v.length, min(size, v.tainted)); err != nil {
		return err
	}
	v.setLength(size)
	return nil
}

func (v *volume) setLength(size int64) {
	v.length = size
	v.NoteLength(size)
	v.modify()
}

// truncate sets the length. The shorter one is on record before anything is cleared (R15cut,
// R15shorter, R15mark). inode.mu is held exclusively.
func (v *volume) truncate(ctx context.Context, size int64) error {
	if size >= v.length {
		return v.extend(ctx, size)
	}
	v.changed.Store(true) // a commit that fails may have been done
	r := &v.record
	r.mu.Lock()
	err := v.commitLocked(min(r.size, size), max(r.capacity, v.length))
	if err == nil {
		r.cuts++
		r.reverts = max(r.reverts, v.length)
	}
	r.mu.Unlock()
	if err != nil {
		return err
	}
	v.tainted = max(v.tainted, v.length)
	v.setLength(size)
	if v.clear(ctx, size, v.tainted) == nil { // else it is done when the file grows again
		v.tainted = size
	}
	return nil
}

// clear makes zeros of a range, and of the rest of its last sector, which lies beyond the end of
// the file. inode.mu is held exclusively.
func (v *volume) clear(ctx context.Context, from, to int64) error {
	if from >= to {
		return nil
	}
	if in := from % sector; in != 0 {
		part, err := v.sectorAt(ctx, from-in)
		if err != nil {
			return err
		}
		clear(part[in:])
		if err := v.change(ctx, block.Write, from-in, sector, part); err != nil {
			return err
		}
		from += sector - in
	}
	if to = (to + sector - 1) / sector * sector; from >= to {
		return nil
	}
	return v.change(ctx, block.Discard, from, to-from, nil)
}

func (v *volume) sectorAt(ctx context.Context, at int64) ([]byte, error) {
	part := make([]byte, sector)
	return part, v.run(ctx, block.Read, at, sector, part)
}

// readAt reads what lies within the length. inode.mu is held.
func (v *volume) readAt(ctx context.Context, p []byte, offset int64) (int, error) {
	n := max(0, min(int64(len(p)), v.length-offset))
	if n == 0 {
		return 0, nil
	}
	if (offset|n)%sector == 0 {
		return int(n), v.run(ctx, block.Read, offset, n, p[:n])
	}
	from, to := offset/sector*sector, (offset+n+sector-1)/sector*sector
	whole := make([]byte, to-from)
	err := v.run(ctx, block.Read, from, to-from, whole)
	copy(p[:n], whole[offset-from:])
	return int(n), err
}

// writeWithin writes whole sectors within the length. inode.mu is held.
func (v *volume) writeWithin(ctx context.Context, p []byte, offset int64) error {
	v.modify()
	return v.change(ctx, block.Write, offset, int64(len(p)), p)
}

// writeExclusive writes anything anywhere. inode.mu is held exclusively.
func (v *volume) writeExclusive(ctx context.Context, p []byte, offset int64) error {
	if len(p) == 0 {
		return nil
	}
	end := offset + int64(len(p))
	if end > v.length {
		if err := v.reserve(end); err != nil {
			return err
		}
		if err := v.clear(ctx, v.length, min(offset, v.tainted)); err != nil {
			return err
		}
	}
	from, to := offset/sector*sector, (end+sector-1)/sector*sector
	if from != offset || to != end {
		whole, err := v.padded(ctx, p, offset, from, to)
		if err != nil {
			return err
		}
		p = whole
	}
	if err := v.writeWithin(ctx, p, from); err != nil {
		if end > v.length {
			v.taint(to)
		}
		return err
	}
	if end > v.length {
		v.setLength(end)
		if v.tainted <= to {
			v.tainted = end
		}
	}
	return nil
}

// taint notes that a write beyond the end has failed, and may have changed something there all the
// same. inode.mu is held exclusively.
func (v *volume) taint(to int64) {
	v.tainted = max(v.tainted, to)
	r := &v.record
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cuts++
	r.reverts = max(r.reverts, to)
}

// punch makes zeros of whole sectors within the length, and frees their space.
func (v *volume) punch(ctx context.Context, offset, length int64) error {
	v.modify()
	return v.change(ctx, block.Discard, offset, length, nil)
}

// seek finds the next data or the next hole. inode.mu is held.
func (v *volume) seek(ctx context.Context, offset int64, data bool) (int64, error) {
	for at := offset; at < v.length; {
		extents, err := v.Extents(ctx, at, v.length-at, maxExtents)
		if err != nil {
			return 0, err
		}
		for _, e := range extents {
			if !e.Zero == data {
				return max(at, e.Offset), nil
			}
			at = e.Offset + e.Length
		}
	}
	if data {
		return 0, syscall.ENXIO
	}
	return v.length, nil
}

// padded returns whole sectors with p in them.
func (v *volume) padded(ctx context.Context, p []byte, offset, from, to int64) ([]byte, error) {
	whole := make([]byte, to-from)
	for _, at := range []int64{from, to - sector} {
		if at < v.length {
			part, err := v.sectorAt(ctx, at)
			if err != nil {
				return nil, err
			}
			clear(part[min(max(v.length-at, 0), sector):])
			copy(whole[at-from:], part)
		}
	}
	copy(whole[offset-from:], p)
	return whole, nil
}

// sync makes everything durable that was written before, and puts the length on record then
// (R15flush, R15commit). ends reads length and tainted: inode.mu is not held, but by release.
func (v *volume) sync(ctx context.Context, ends bounds) error {
	r := &v.record
	for {
		r.mu.Lock()
		cuts := r.cuts
		r.mu.Unlock()
		size, tainted := ends()
		if err := v.flush(ctx); err != nil {
			return err
		}
		r.mu.Lock()
		if cuts == r.cuts {
			r.reverts = tainted // what is not cleared there is durable now, and clearing it will not be at once
			err := v.commitLocked(max(size, r.size), r.capacity)
			r.mu.Unlock()
			return err
		}
		r.mu.Unlock() // a truncation came in between, and the length may be too long
	}
}

// flush makes the changes durable that are complete.
func (v *volume) flush(ctx context.Context) error {
	changes := v.changes.Load()
	if err := v.run(ctx, block.Flush, 0, 0, nil); err != nil {
		return err
	}
	for old := v.flushed.Load(); old < changes && !v.flushed.CompareAndSwap(old, changes); {
		old = v.flushed.Load()
	}
	return nil
}

// publish puts the length on record for others to see. That needs no flush if power can bring back
// nothing but zeros up to there (R15publish). ends is as for sync.
func (v *volume) publish(ctx context.Context, ends bounds) error {
	r := &v.record
	r.mu.Lock()
	cuts := r.cuts
	r.mu.Unlock()
	size, _ := ends()
	r.mu.Lock()
	if cuts == r.cuts && r.reverts <= r.size {
		defer r.mu.Unlock()
		return v.commitLocked(max(size, r.size), r.capacity)
	}
	r.mu.Unlock()
	return v.sync(ctx, ends)
}

// close puts the length on record, with nothing but zeros beyond it (R15trim), and gives the lease
// back.
func (v *volume) close(removed bool) error {
	defer time.AfterFunc(closeLimit, v.cancel).Stop()
	defer v.cancel()
	if removed {
		return v.Close()
	}
	ctx := v.alive
	err := v.sync(ctx, func() (int64, int64) { return v.length, v.tainted })
	if err != nil {
		v.abandon(err)
	}
	if err == nil && v.record.capacity > v.length {
		if err = v.clear(ctx, v.length, v.tainted); err == nil {
			err = v.flush(ctx)
		}
		if err == nil {
			v.record.mu.Lock()
			err = v.commitLocked(v.length, v.length)
			v.record.mu.Unlock()
		}
	}
	if !v.changed.Load() { // R18unchanged
		return errors.Join(err, v.CloseUnchanged())
	}
	return errors.Join(err, v.Close())
}

// change is run for an operation that changes data. Only one that has succeeded is left to be
// synced: the others are done again, or reported.
func (v *volume) change(ctx context.Context, op block.Op, offset, length int64, p []byte) error {
	err := v.run(ctx, op, offset, length, p)
	if err == nil {
		v.changes.Add(1)
	}
	return err
}

// run runs one operation on the device. It returns when the device does not use p any more, even if
// ctx ends before; without p, it returns then.
func (v *volume) run(ctx context.Context, op block.Op, offset, length int64, p []byte) error {
	var batch []*block.Request
	limit := int64(block.MaxTransfer)
	if p == nil {
		limit = max(length, 1)
	}
	for at := int64(0); at < length || at == 0 && length == 0; at += limit {
		r := &block.Request{Op: op, Offset: offset + at, Length: min(limit, length-at)}
		if p != nil {
			r.Data = p[at : at+r.Length]
		}
		batch = append(batch, r)
	}
	w := &waiter{v, ctx, make(chan struct{}, len(batch))}
	for _, r := range batch {
		r.Done = w
	}
	var end <-chan struct{}
	if p == nil {
		end = ctx.Done()
		v.Submit(batch)
	} else {
		v.transfers.begin(batch, v.Submit)
		defer v.transfers.end()
	}
	if op == block.Write {
		v.awaitWrites(ctx, w, batch)
		return errorsOf(batch)
	}
	for range batch {
		select {
		case <-w.done:
		case <-end:
			return ctx.Err()
		}
	}
	return errorsOf(batch)
}

func errorsOf(batch []*block.Request) (err error) {
	for _, r := range batch {
		err = errors.Join(err, r.Err)
	}
	return err
}
