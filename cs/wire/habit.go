package wire

// loneEnough is how many requests in a row must have come alone before the connection's goroutine
// itself does requests that wait for a sync.
const loneEnough = 16

// durableEnough is how many requests in a row must have needed a sync before the connection's
// goroutine commits them itself.
const durableEnough = 128

// habit tracks whether requests of a connection come one at a time. It is only a guess: the client
// may change at any time.
type habit struct {
	inRead  int // requests that arrived with the last read
	lone    int // requests in a row that came alone
	durable int // requests in a row that wait for a sync
}

// note counts a request. last says that no other one follows in the received data. It reports
// whether the client is expected to wait for this request alone.
func (h *habit) note(last bool) (alone bool) {
	h.inRead++
	if h.inRead == 1 && last {
		h.lone = min(h.lone+1, loneEnough)
	} else {
		h.lone = 0
	}
	return h.lone == loneEnough
}

func (h *habit) noteKind(r *request) {
	if h.durable = min(h.durable+1, durableEnough); r.op == OpRead || r.isPlainWrite() {
		h.durable = 0
	}
}
