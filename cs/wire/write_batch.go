package wire

import (
	"encoding/binary"
	"slices"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

const (
	// maxBatchWrites and maxBatchBytes bound one batch. Larger ones would save little, and would be
	// announced to the Go scheduler (package disk).
	maxBatchWrites = 64
	maxBatchBytes  = 512 << 10
)

// writeBatch is a batch of writes that arrive together and continue each other in a chunk, in
// order, as clients send them when they write much. The engine does them with one call. The zero
// value is ready.
type writeBatch struct {
	list  []batchedWrite
	bytes uint32
	parts []storeapi.Part
	sums  []uint32
}

// batchedWrite is a write of a batch.
type batchedWrite struct {
	req     request
	payload []byte
	w       *work // receives the reply
}

// take adds a write if it continues those in the batch. The first write always fits.
func (b *writeBatch) take(sc *serverConn, r *request, payload []byte, w *work) bool {
	if n := len(b.list); n > 0 {
		last := &b.list[n-1].req
		joins := sc.srv.batchWriter != nil && r.follows(last)
		if !joins || n == maxBatchWrites || b.bytes+r.length > maxBatchBytes || sc.refusal(r) != OK || n == 1 && sc.refusal(last) != OK {
			return false
		}
	}
	b.list = append(b.list, batchedWrite{*r, payload, w})
	b.bytes += r.length
	return true
}

// follows tells whether r and the request before it are writes of whole blocks, one right behind
// the other, that agree in everything else.
func (r *request) follows(last *request) bool {
	return r.offset == last.offset+last.length && r.chunk == last.chunk && r.op == OpWrite && last.op == OpWrite &&
		(last.offset|last.length|r.length)%chunk.BlockSize == 0 && r.flags == last.flags && r.access() == last.access()
}

// mayFollow looks at one field of a received header, which is enough to rule out most requests.
func mayFollow(b []byte, last *request) bool {
	return last.op == OpWrite && binary.LittleEndian.Uint32(b[48:]) == last.offset+last.length
}

// execute does the writes and appends their replies. If the session has ended, they get none. The
// batch is empty afterwards.
func (b *writeBatch) execute(sc *serverConn, standsFor int) {
	switch {
	case len(b.list) == 0 || sc.ended.Load():
	case len(b.list) == 1:
		one := &b.list[0]
		one.w.execute(sc, &one.req, one.payload, standsFor)
	default:
		b.executeTogether(sc, standsFor)
	}
	b.reset()
}

// executePaced is execute for writes that the engine expects not to wait. It records whether they
// did.
func (b *writeBatch) executePaced(sc *serverConn, standsFor int) {
	s, file, length := sc.srv, b.list[0].req.chunk.File, b.bytes
	begin := time.Since(s.born)
	b.execute(sc, standsFor)
	s.pace.observe(file, length, time.Since(s.born)-begin)
}

func (b *writeBatch) reset() {
	clear(b.list)
	b.list, b.bytes = b.list[:0], 0
}

func (b *writeBatch) executeTogether(sc *serverConn, standsFor int) {
	begin := time.Now()
	b.sums = slices.Grow(b.sums[:0], int(b.bytes/chunk.BlockSize)) // so that appending does not move it
	for i := range b.list {
		w, at := &b.list[i], len(b.sums)
		for k := range int(w.req.sums) {
			b.sums = append(b.sums, binary.LittleEndian.Uint32(w.payload[4*k:]))
		}
		data := w.req.data
		if data == nil {
			data = w.payload[4*int(w.req.sums):]
		}
		b.parts = append(b.parts, storeapi.Part{Off: w.req.offset, Data: data, Sums: b.sums[at:]})
	}
	first := &b.list[0].req
	sc.srv.batchWriter.WriteBatch(first.chunk, first.access(), b.parts)
	for i := range b.list {
		w := &b.list[i]
		w.w.answer(sc, &w.req, b.parts[i].Err)
	}
	if standsFor > 0 {
		sc.srv.stats.measured(OpWrite, time.Since(begin), standsFor*len(b.list))
	}
	clear(b.parts)
	b.parts = b.parts[:0]
}
