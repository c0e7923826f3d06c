package blockstore

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// allocator has the metadata servers create chunks before their first write. Up to allocators calls
// are in flight, and chunks that are wanted meanwhile go into the next call. For a sequential
// writer, a call also creates a few chunks in advance.
type allocator struct {
	v       *Volume
	wake    chan struct{}
	waiting chunkSet // chunks with parked fragments

	mu   sync.Mutex
	list []uint32
}

// park parks a fragment until its chunk exists. The repair goroutine is not involved. ch.mu is
// held.
func (a *allocator) park(b *batch, ch *chunkState, f *fragment) {
	a.v.holdFragment(b, ch, f)
	a.waiting.add(ch)
	if ch.allocating {
		return
	}
	ch.allocating = true
	a.mu.Lock()
	a.list = append(a.list, ch.index)
	a.mu.Unlock()
	retry.Wake(a.wake)
}

func (a *allocator) take() []uint32 {
	a.mu.Lock()
	defer a.mu.Unlock()
	n := min(len(a.list), allocateBatch)
	out := append([]uint32(nil), a.list[:n]...)
	if a.list = append(a.list[:0], a.list[n:]...); len(a.list) > 0 {
		retry.Wake(a.wake)
	}
	return out
}

func (a *allocator) run() {
	for {
		select {
		case <-a.v.ctx.Done():
			return
		case <-a.wake:
		}
		for wanted := a.take(); len(wanted) > 0; wanted = a.take() {
			discards, writes := a.divide(wanted)
			if len(discards) > 0 {
				a.allocate(discards, nil, true)
			}
			if len(writes) > 0 {
				a.allocate(writes, a.following(writes[len(writes)-1]), false)
			}
		}
	}
}

// divide separates the chunks that a discard waits for from the others. A discard on a clone needs
// a chunk to hide the parent's data, and gets one even in a full cluster.
func (a *allocator) divide(wanted []uint32) (discards, writes []uint32) {
	for _, i := range wanted {
		if a.v.table.get(i).hasParkedDiscard() {
			discards = append(discards, i)
		} else {
			writes = append(writes, i)
		}
	}
	return discards, writes
}

func (ch *chunkState) hasParkedDiscard() bool {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	for f := ch.parked.head; f != nil; f = f.next {
		if f.usesReserve() {
			return true
		}
	}
	return false
}

// allocate has the wanted chunks created, and if possible those ahead. It retries until the lease
// is lost. If the cluster is full, the writes that wait for the chunks fail.
func (a *allocator) allocate(wanted, ahead []uint32, forDiscard bool) {
	v := a.v
	for backoff := retry.NewBackoff(firstBackoff, lastBackoff); v.ctx.Err() == nil && !v.lease.lost.Load(); {
		rep, err := v.allocateCall(wanted, ahead, forDiscard)
		if err == nil {
			v.applyMaps(rep.Chunks, rep.Servers)
			break
		}
		optional := ahead
		a.done(optional, nil) // they must not be the reason why the next attempt fails
		ahead = nil
		switch {
		case status.Code(err) != codes.ResourceExhausted:
			v.warner.warn(v.log, "cannot allocate chunks", "chunks", wanted, "error", err)
			v.sleep(backoff.NextBackOff())
		case len(optional) == 0:
			// A discard that has arrived since the call gets an attempt of its own.
			a.done(wanted, func(f *fragment) bool { return forDiscard || !f.usesReserve() })
			return
		}
	}
	a.done(slices.Concat(wanted, ahead), nil)
}

func (v *Volume) allocateCall(wanted, ahead []uint32, forDiscard bool) (*metapb.AllocateReply, error) {
	ctx, cancel := context.WithTimeout(v.ctx, rpcTimeout)
	defer cancel()
	return v.c.meta.Allocate(ctx, &metapb.AllocateRequest{Client: v.c.me, File: v.file, Epoch: v.epoch,
		Indices: slices.Concat(ahead, wanted), Awaited: uint32(len(wanted)), ForDiscard: forDiscard})
}

// following claims the chunks that follow a wanted chunk whose predecessor exists.
func (a *allocator) following(last uint32) (more []uint32) {
	if last == 0 || !a.v.allocated(last-1) {
		return nil
	}
	for i := last + 1; i <= last+allocateAhead; i++ {
		if a.claim(i) {
			more = append(more, i)
		}
	}
	return more
}

// claim marks a chunk as being allocated. It fails if the chunk exists, is claimed already, or is
// beyond the end of the volume.
func (a *allocator) claim(index uint32) bool {
	if int64(index)<<a.v.shift >= a.v.Size() {
		return false
	}
	ch := a.v.table.get(index)
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if ch.version != 0 || ch.allocating {
		return false
	}
	ch.allocating = true
	return true
}

func (v *Volume) allocated(index uint32) bool {
	ch := v.table.find(index)
	if ch == nil {
		return false
	}
	ch.mu.Lock()
	defer ch.mu.Unlock()
	return ch.version != 0
}

// done resumes the fragments parked in these chunks. Chunks that exist now take them. For the
// others the fragments request the chunk again, or fail for lack of space if refused selects them.
func (a *allocator) done(indices []uint32, refused func(*fragment) bool) {
	b := a.v.newBatch()
	for _, i := range indices {
		ch := a.v.table.get(i)
		ch.mu.Lock()
		ch.allocating = false
		a.waiting.remove(ch)
		if refused != nil {
			a.v.failParked(b, ch, block.ErrNoSpace, refused)
		}
		a.v.resumeChunk(b, ch)
		ch.mu.Unlock()
	}
	a.v.finishBatch(b)
}
