package wire

import (
	"slices"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

// gathered has consecutive reads of a connection, which the engine does together.
type gathered struct {
	requests []request
	space    int // bytes that their replies may take
	reads    []storeapi.Read
}

// gather adds a read that the connection's goroutine will try itself.
func (sc *serverConn) gather(r *request) {
	sc.reads.requests = append(sc.reads.requests, *r)
	sc.reads.space += replySpace(r)
}

// answerReads does the gathered reads. Those that would have to wait for the disk go to workers.
func (sc *serverConn) answerReads() error {
	g := &sc.reads
	if len(g.requests) == 0 {
		return nil
	}
	standsFor := sc.sample()
	var begin time.Time
	if standsFor > 0 {
		begin = time.Now()
	}
	g.place(&sc.inline)
	sc.srv.cfg.Engine.ReadNow(g.reads)
	late := sc.inline.answerReads(sc, g)
	if done := len(g.requests) - len(late); standsFor > 0 && done > 0 {
		sc.srv.stats.measured(OpRead, time.Since(begin), standsFor*done)
	}
	clear(g.reads)
	g.requests, g.space, g.reads = g.requests[:0], 0, g.reads[:0]
	for i := range late {
		if err := sc.delegate(&late[i], nil, false); err != nil {
			return err
		}
	}
	return nil
}

// place grows the output by the most that the replies may take, and gives each read its place in
// it.
func (g *gathered) place(w *work) {
	at := len(w.out)
	w.out = slices.Grow(w.out, g.space)
	w.codes = slices.Grow(w.codes[:0], g.space/chunk.BlockSize)
	codes := w.codes[:cap(w.codes)]
	for i := range g.requests {
		r := &g.requests[i]
		blocks, end := int(r.length/chunk.BlockSize), at+replySpace(r)
		data := at + ReplySize + 4*blocks
		g.reads = append(g.reads, storeapi.Read{Chunk: r.chunk, Access: r.access(), Off: r.offset,
			Length: r.length, Codes: codes[:blocks:blocks], Dst: w.out[data:data:end]})
		at, codes = end, codes[blocks:]
	}
}

// answerReads appends the replies. It returns the requests that would have to wait for the disk, in
// the memory of g.requests.
func (w *work) answerReads(sc *serverConn, g *gathered) (late []request) {
	late = g.requests[:0]
	for i := range g.requests {
		r, read := g.requests[i], &g.reads[i]
		if read.Err == storeapi.ErrWouldBlock {
			late = append(late, r)
			continue
		}
		rep, start := reply{op: r.op, id: r.id}, len(w.out)
		w.out = w.out[:start+ReplySize]
		if read.Err != nil {
			rep.status, rep.aux0 = statusOf(read.Err)
		} else {
			rep.sums, rep.aux1 = uint16(len(read.Codes)), Cached
			w.out = appendInPlace(appendSums(w.out, read.Codes), read.Dst)
		}
		w.finish(sc, &r, &rep, start)
	}
	return late
}

// appendInPlace appends b to to. The bytes may be there already: that is so for a read if the
// replies before it are as long as they may be.
func appendInPlace(to, b []byte) []byte {
	end := len(to) + len(b)
	if len(b) > 0 && &to[:end][len(to)] != &b[0] {
		copy(to[len(to):end], b)
	}
	return to[:end]
}
