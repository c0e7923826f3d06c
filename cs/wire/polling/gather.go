package polling

import (
	"time"

	"golang.org/x/sys/unix"
)

const (
	// gatherTime is how long the reader lets requests come together. Some clients send two or three in
	// that time.
	gatherTime = 30 * time.Microsecond
	// listenInterval is how often the reader finds out whether a client has many requests in flight.
	// It is rare because no request is answered meanwhile.
	listenInterval = 50 * time.Millisecond
	// many is how many requests have to arrive one after the other, without any being answered, for a
	// client to count as busy.
	many = 8
)

// gatherer lets the requests of a busy client come together before they are read, as network cards
// do with packets.
//
// Many clients send each request by itself as soon as they have an answer. If the server answers
// each at once, both sides make some system calls for every request. A client with other requests
// in flight loses nothing if the answer comes a little later, together with the next ones. A client
// without others would only wait longer. So the reader listens from time to time how many requests
// arrive that do not depend on an answer.
type gatherer struct {
	listen time.Time // when to listen next
	busy   bool      // the client has many requests in flight
}

// due tells whether to call wait: the client is busy, or it is time to listen.
func (g *gatherer) due(now time.Time) bool { return g.busy || !now.Before(g.listen) }

// wait waits until it is time to read. waiting returns how many bytes can be read.
func (g *gatherer) wait(now func() time.Time, waiting func() int) {
	begin := now()
	if !begin.Before(g.listen) {
		g.busy = manyCome(begin, now, waiting)
		g.listen = begin.Add(listenInterval)
		return
	}
	for last := begin; last.Sub(begin) < gatherTime; {
		t := now()
		cpuContention.observe(last, t)
		last = t
	}
}

// manyCome listens until many requests have arrived, or no more arrive. last is when it begins.
func manyCome(last time.Time, now func() time.Time, waiting func() int) bool {
	for bytes, grown := 0, 0; grown < many; {
		n, t := waiting(), now()
		if n > bytes {
			bytes, last = n, t
			grown++
		} else if t.Sub(last) >= gatherTime {
			return false
		}
	}
	return true
}

// Gather is called before a read from a socket when the client has all of its answers. If the
// client is busy, it waits for a moment to let requests come together.
func (r *Reader) Gather(socket int) {
	now := time.Now()
	if cpuContention.detected(now) { // arrivals cannot be counted while the reader is interrupted
		if r.gatherer.busy {
			sleepBriefly(gatherTime)
		}
		return
	}
	if !r.gatherer.due(now) {
		return
	}
	if mayStayAwake() {
		r.gatherer.wait(func() time.Time { yield(); return time.Now() }, func() int {
			n, _ := unix.IoctlGetInt(socket, unix.TIOCINQ) // on an error 0: the read will return it
			return n
		})
	}
	awake.Add(-1)
}
