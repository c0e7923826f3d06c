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
	missed   []request // reads that have to wait for the disk as jobs
}

// add adds a read that the connection's goroutine tries itself.
func (g *gathered) add(r *request) {
	g.requests = append(g.requests, *r)
	g.space += replySpace(r)
}

// answerReads does the gathered reads. Those that have to wait for the disk become jobs.
func (sc *serverConn) answerReads() error {
	g := &sc.reads
	sc.attemptReads()
	if len(g.missed) == 0 {
		return nil
	}
	missed := g.missed
	g.missed = g.missed[:0] // startCold may call answerReads again
	return sc.startCold(missed)
}

// attemptReads answers the gathered reads whose data are in the page cache.
func (sc *serverConn) attemptReads() {
	g := &sc.reads
	if len(g.requests) == 0 {
		return
	}
	standsFor := sc.sample()
	var begin time.Time
	if standsFor > 0 {
		begin = time.Now()
	}
	g.place(&sc.inline)
	sc.srv.cfg.Engine.ReadNow(g.reads)
	if done := sc.inline.answerReads(sc, g); standsFor > 0 && done > 0 {
		sc.srv.stats.measured(OpRead, time.Since(begin), standsFor*done)
	}
	g.reset()
}

func (g *gathered) reset() {
	clear(g.reads)
	g.requests, g.space, g.reads = g.requests[:0], 0, g.reads[:0]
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
		g.reads = append(g.reads, r.read(codes[:blocks:blocks], w.out[at:end:end]))
		at, codes = end, codes[blocks:]
	}
}

// read describes the request for the engine. The data go to their place in reply, which has the
// maximum length of the reply.
func (r *request) read(codes []uint32, reply []byte) storeapi.Read {
	data := ReplySize + 4*len(codes)
	return storeapi.Read{Chunk: r.chunk, Access: r.access(), Off: r.offset, Length: r.length, Codes: codes, Dst: reply[data:data]}
}

// answerReads appends the replies and returns their number. The other reads become cold ones.
func (w *work) answerReads(sc *serverConn, g *gathered) (answered int) {
	for i := range g.requests {
		r, read := &g.requests[i], &g.reads[i]
		switch {
		case read.Err != storeapi.ErrWouldBlock:
			w.answerRead(sc, r, read, Cached)
			answered++
		case read.Uncached && sc.started.accepts(r):
			sc.started.add(r)
		default:
			g.missed = append(g.missed, *r)
		}
	}
	return answered
}

// answerRead appends the reply to a read that the engine has done. w.out has space for it.
func (w *work) answerRead(sc *serverConn, r *request, read *storeapi.Read, aux1 uint64) {
	rep, start := reply{op: r.op, id: r.id}, len(w.out)
	w.out = w.out[:start+ReplySize]
	if read.Err != nil {
		rep.status, rep.aux0 = statusOf(read.Err)
	} else {
		rep.sums, rep.aux1 = uint16(len(read.Codes)), aux1
		w.out = appendInPlace(appendSums(w.out, read.Codes), read.Dst)
	}
	w.finish(sc, r, &rep, start)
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
