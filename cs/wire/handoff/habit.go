package handoff

import "sync/atomic"

const (
	// soleEnough is how many requests in a row must have come one at a time before the reader also
	// waits for other servers to answer a request.
	soleEnough = 16
	// probeInterval makes an exception for one request in so many. The reader then returns to the
	// connection at once, and notices if the client has begun to send more requests at a time.
	probeInterval = 64
)

// habit tells whether a client waits for each request before it sends the next.
type habit struct {
	streak  int         // requests in a row that came alone; used only by the reader
	patient atomic.Bool // the reader may wait for the present request, as no other is expected
}

func (h *habit) note(sole bool) {
	if !sole {
		h.streak = 0
	} else {
		h.streak++
	}
	h.patient.Store(h.streak > soleEnough && h.streak%probeInterval != 0)
}

// Patient tells whether Take would accept work that waits for another server rather than for a
// processor. It does if the client has one request in flight, and usually waits for each. A nil
// pool is never patient.
func (t *Team) Patient() bool { return t.Willing() && t.habit.patient.Load() }
