package blockstore

import (
	"slices"
	"sync/atomic"

	"pstorage/blockstore/block"
	"pstorage/blockstore/cache"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
	"pstorage/cs/wire/handoff"
)

// kind is the operation of a fragment.
type kind uint8

const (
	kindRead kind = iota
	kindWrite
	kindZero
	kindTable // reads codes
	kindLock  // locks its range, for a compare-and-write
)

const keepBuffer = 128 << 10 // largest buffer that a fragment keeps for its next use

// Flags of the volume's own requests.
const (
	// internal marks a request of the client's own, which no user waits for.
	internal = block.PrivateFlag << iota
	// writeAsLost marks an atomic write that makes its blocks lost, whatever its data.
	writeAsLost
	// partOfRead marks a read that serves a part of another request, and is not counted itself.
	partOfRead
)

// request is a block.Request in progress.
type request struct {
	v               *Volume
	r               *block.Request
	pool            *handoff.Team // goroutines that may do the request's work; nil: none
	pending         atomic.Int32  // fragments not done; one more while the request is being split
	err             atomic.Pointer[error]
	start           int64
	codes           []uint32      // the result of kindTable
	granted         chan struct{} // kindLock: signals that the range is locked
	firstLock       *request      // kindLock: the first lock of the range; it stands for the request that locks it
	rangeLocked     bool          // the range is already locked, by a fragment of kindLock
	counted         bool          // counted as a write in flight
	durable         bool          // has to be on stable storage when it is answered
	spaceDeadline   int64         // how long it may wait for space; 0: it has found some. spaceWaits.mu guards this and the next two (space_wait.go)
	waitingForSpace fragmentList  // fragments that wait for space
	waitingCount    int32         // how many these are
	first           fragment      // most requests have one fragment only
}

// fragment is the part of a request that lies in one chunk and that one call can carry. While it is
// in a list of its chunk, the chunk's lock guards it. While its calls are in flight nobody may
// touch it. Then it belongs to the goroutine that takes the last reply.
type fragment struct {
	span
	q            *request
	ch           *chunkState
	kind         kind
	flags        uint8
	rangeLocked  bool // a fragment of kindLock holds the range for it
	next         *fragment
	place        int // index in chunkState.active
	atomic       bool
	stage        stage           // step of an atomic write
	to           []*volumeServer // servers that the step's calls go to
	offset       uint32
	length       uint32
	data         []byte
	sums         []uint32
	buffer       []byte // buffer for an unaligned read
	calls        []call
	missing      wire.BlockSet // blocks that a read of a clone still needs from the parent
	pending      atomic.Int32
	version      uint64        // of the map when the calls were sent
	parkedAt     int64         // when it was first parked
	sentAt       int64         // when its calls were last sent
	lastServer   *volumeServer // last server to answer
	err          error
	tries        int
	failure      failure         // the last failure of a replica
	failedServer *volumeServer   // the server of that replica
	refusedBy    []*volumeServer // servers that cannot serve this read
	unreachable  []*volumeServer // servers that could not be reached in this attempt
	acked        []*volumeServer // only where a test leaves out R4acks
	plan         *packPlan       // of a read from the shards of a pack, while its calls are in flight
	viaReplica   bool            // such a read has failed

	consulted bool            // the read cache has seen it
	admission cache.Admission // of a read that the cache has missed
	timing    timing          // of a read with a cache, by the SSD or by the cluster
}

// split cuts a request into fragments and starts them.
func (v *Volume) split(b *batch, r *block.Request) {
	q := v.newRequest(b, r)
	q.counted = changesData(r)
	v.cut(b, q)
}

// splitLocked is split for a request within a locked range.
func (v *Volume) splitLocked(b *batch, r *block.Request) {
	q := v.newRequest(b, r)
	q.rangeLocked = true
	v.cut(b, q)
}

func (v *Volume) cut(b *batch, q *request) {
	r := q.r
	k := kindOf(r.Op)
	q.durable = v.durable(r)
	for at, end := r.Offset, r.Offset+r.Length; at < end; {
		in := at & (v.chunkSize() - 1)
		n := min(end-at, v.chunkSize()-in)
		if k != kindZero {
			n = min(n, wire.MaxData-in%wire.MaxData)
		}
		var data []byte
		if k != kindZero {
			data = r.Data[at-r.Offset:][:n]
		}
		v.startFragmentAt(b, q, k, at, n, data)
		at += n
	}
	v.releaseRequest(b, q)
}

// durable reports whether a request has to be on stable storage when it is answered.
func (v *Volume) durable(r *block.Request) bool {
	required := v.writeCache.bypassedBy(r)
	if r.Op == block.Write && v.flushPredictor.write(r) && !required {
		v.metrics.ahead.Add(1)
		return true
	}
	return required
}

func kindOf(op block.Op) kind {
	switch op {
	case block.Read:
		return kindRead
	case block.Write:
		return kindWrite
	}
	return kindZero
}

// startFragmentAt starts the fragment of n bytes at an offset of the volume. In a chunk that does
// not exist there is nothing to read or to zero.
func (v *Volume) startFragmentAt(b *batch, q *request, k kind, at, n int64, data []byte) {
	index := uint32(at >> v.shift)
	ch := v.table.find(index)
	if ch == nil {
		switch {
		case k == kindWrite, v.parent.Load().mayShow(at, n):
		case k == kindRead:
			clear(data)
			return
		default:
			return
		}
		ch = v.table.get(index)
	}
	f := v.newFragment(q, ch, k)
	f.place32(uint32(at&(v.chunkSize()-1)), uint32(n))
	f.data = data
	if q.durable && f.write {
		f.flags = wire.FlagSync
	}
	if q.r.Flags&block.UsesReserve != 0 {
		f.flags |= wire.FlagDiscard
	}
	if q.r.Flags&block.Atomic != 0 && k == kindWrite {
		f.atomic, f.flags = true, wire.FlagSync
	}
	switch {
	case k != kindWrite:
	case q.r.Flags&writeAsLost != 0:
		f.data, f.sums = nil, slices.Repeat([]uint32{chunk.Lost}, int(n/block.Size))
	default:
		f.sum(chunk.ID{File: v.file, Index: index})
	}
	v.startFragment(b, f)
}

// place32 sets the fragment's range.
func (f *fragment) place32(offset, length uint32) {
	f.offset, f.length = offset, length
	f.blockRange = blockRange{offset / block.Size, (offset + length - 1) / block.Size}
}

// sum computes the checksums of the fragment's blocks, once for all replicas and attempts.
func (f *fragment) sum(id chunk.ID) {
	f.sums = f.sums[:0]
	for at := uint32(0); at < f.length; {
		n := min(block.Size-(f.offset+at)%block.Size, f.length-at)
		f.sums = append(f.sums, chunk.BlockSum(id, (f.offset+at)/block.Size, f.data[at:at+n]))
		at += n
	}
}

// usesReserve reports whether the fragment must work in a full cluster, as a user's discard must.
// The zeros that the client writes into the copy of a snapshot can wait.
func (f *fragment) usesReserve() bool {
	r := f.q.r
	if r.Op == block.WriteZeroes {
		return r.Flags&internal == 0
	}
	return r.Op == block.Discard || r.Flags&block.UsesReserve != 0
}

// aligned reports whether the fragment covers whole blocks.
func (f *fragment) aligned() bool { return (f.offset|f.length)%block.Size == 0 }

// blocks returns the range in bytes, extended to whole blocks.
func (f *fragment) blocks() (offset, length uint32) {
	return f.first * block.Size, (f.last - f.first + 1) * block.Size
}

func (v *Volume) newRequest(b *batch, r *block.Request) *request {
	q := v.requests.Get().(*request)
	q.r, q.pool, q.start = r, block.TeamOf(r), b.now
	q.pending.Store(1)
	return q
}

// newFragment returns the fragment that is a part of the request, or one from the pool.
func (v *Volume) newFragment(q *request, ch *chunkState, k kind) *fragment {
	f := &q.first
	if q.pending.Add(1) > 2 || f.q != nil {
		f = v.fragments.Get().(*fragment)
	}
	f.q, f.ch, f.kind, f.rangeLocked = q, ch, k, q.rangeLocked
	f.write = k == kindWrite || k == kindZero || k == kindLock
	f.owner = f
	return f
}

// reset prepares the fragment for its next use. It keeps the buffers.
func (f *fragment) reset() {
	for i := range f.calls {
		c := &f.calls[i]
		c.fragment, c.vs = nil, nil
		c.Sums, c.Data, c.Dst, c.Buffer, c.Team = nil, nil, nil, nil, nil
	}
	if cap(f.buffer) > keepBuffer {
		f.buffer = nil
	}
	f.q, f.ch, f.data, f.err, f.owner, f.lastServer, f.failedServer = nil, nil, nil, nil, nil, nil, nil
	f.version, f.flags, f.rangeLocked, f.parkedAt, f.tries, f.failure = 0, 0, false, 0, 0, 0
	f.consulted, f.admission, f.viaReplica = false, cache.Admission{}, false
	f.atomic, f.stage, f.to = false, stageFlush, f.to[:0]
	f.refusedBy, f.unreachable, f.acked = f.refusedBy[:0], f.unreachable[:0], f.acked[:0]
}

// releaseFragment takes a finished fragment off its request. The chunk has no reference to it any
// more.
func (v *Volume) releaseFragment(b *batch, f *fragment) {
	q := f.q
	if b.now-q.start > slowRequest && f.kind != kindLock {
		v.logSlow(b, f)
	}
	if f.err != nil {
		err := f.err
		q.err.CompareAndSwap(nil, &err)
	}
	if f != &q.first {
		f.reset()
		v.fragments.Put(f)
	}
	v.releaseRequest(b, q)
}

// releaseRequest takes one fragment off the request's count. The last one completes the request.
func (v *Volume) releaseRequest(b *batch, q *request) {
	if q.pending.Add(-1) != 0 {
		v.gate.signalIfShut()
		return
	}
	if q.spaceDeadline != 0 {
		v.spaceWaits.done(q)
	}
	r := q.r
	if err := q.err.Load(); err != nil {
		r.Err = *err
	}
	switch {
	case r.Flags&partOfRead != 0:
	case q.err.Load() != nil:
		v.metrics.failed(r)
	default:
		v.metrics.done(r, b.now-q.start)
		if r.Flags&block.RetriesNoSpace != 0 {
			v.spaceWaits.retried.succeeded(r.Offset)
		}
	}
	if q.counted {
		v.gate.leave()
	}
	q.first.reset()
	q.r, q.pool, q.codes, q.granted, q.rangeLocked, q.counted = nil, nil, nil, nil, false, false
	q.err.Store(nil)
	v.requests.Put(q)
	b.done = append(b.done, r)
}
