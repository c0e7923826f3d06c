package blockstore

import (
	"bytes"
	"fmt"

	"pstorage/blockstore/block"
)

// runExclusive serves a request that reads before it writes, with its range locked against all
// other requests. Such requests are rare, so each has a goroutine of its own. It locks the chunks
// of a range in ascending order, so that two requests never wait for each other.
func (v *Volume) runExclusive(r *block.Request, serve func(*block.Request) error) {
	start := v.c.now()
	locks := v.lockRange(r.Offset, r.Length)
	r.Err = serve(r)
	v.unlockRange(locks)
	if r.Err != nil {
		v.metrics.failed(r)
	} else {
		v.metrics.done(r, v.c.now()-start)
	}
	v.gate.leave()
	b := v.newBatch()
	b.done = append(b.done, r)
	v.finishBatch(b)
}

func (v *Volume) compareLocked(r *block.Request) error {
	have := &block.Request{Op: block.Read, Offset: r.Offset, Length: r.Length, Data: make([]byte, r.Length)}
	if v.runLocked(have); have.Err != nil {
		return have.Err
	}
	if !bytes.Equal(have.Data, r.Compare) {
		r.Miscompare = block.Mismatch(have.Data, r.Compare)
		return v.named(fmt.Errorf("at offset %d: %w", r.Offset+int64(r.Miscompare), block.ErrMiscompare))
	}
	return v.changeLocked(&block.Request{Op: block.Write, Flags: r.Flags, Offset: r.Offset, Length: r.Length, Data: r.Data})
}

// runLocked serves a request of the client's own within a locked range.
func (v *Volume) runLocked(r *block.Request) {
	w := make(waiter, 1)
	r.Done = w
	v.inflight.Add(1)
	b := v.newBatch()
	v.splitLocked(b, r)
	v.finishBatch(b)
	<-w
}

// lockRange locks a range, chunk by chunk.
func (v *Volume) lockRange(offset, length int64) (locks []*fragment) {
	for at, end := offset, offset+length; at < end; {
		in := at & (v.chunkSize() - 1)
		n := min(end-at, v.chunkSize()-in)
		locks = append(locks, v.lockFragment(at, in, n, locks))
		at += n
	}
	return locks
}

// lockFragment locks the part of a range that lies in one chunk. before are the locks that the
// caller has already.
func (v *Volume) lockFragment(at, in, n int64, before []*fragment) *fragment {
	b := v.newBatch()
	q := &request{r: &block.Request{Done: make(waiter, 1)}, granted: make(chan struct{}, 1), start: b.now}
	if q.firstLock = q; len(before) > 0 {
		q.firstLock = before[0].q
	}
	f := &q.first
	f.q, f.ch, f.kind, f.write, f.owner = q, v.table.get(uint32(at>>v.shift)), kindLock, true, f
	f.place32(uint32(in), uint32(n))
	v.startFragment(b, f)
	v.finishBatch(b)
	v.gate.signalIfShut() // this wait may leave no write in flight
	<-q.granted
	return f
}

func (v *Volume) unlockRange(locks []*fragment) {
	for _, f := range locks {
		b := v.newBatch()
		ch := f.ch
		ch.mu.Lock()
		var freed fragmentList
		ch.unlockSpan(f, &freed)
		v.issueAll(b, ch, &freed)
		ch.mu.Unlock()
		v.finishBatch(b)
	}
}
