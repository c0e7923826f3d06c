package wire

import "time"

// A client limits the cost of the unanswered requests of each lane, and queues further calls
// itself. The server can then accept everything that arrives, so the requests of other lanes and
// pings never wait in the socket behind those of a volume that saturates the disk.
const (
	// laneWindow is the window of a lane on a connection with few active lanes.
	laneWindow = 4 << 20
	// connWindow is divided among the active lanes if there are more. It is well below maxHeld,
	// because each lane may exceed its window by one request.
	connWindow = 12 << 20
)

// window is the client's state of one lane. Conn.mu guards it.
type window struct {
	key    laneKey
	used   int         // cost of the requests that were sent and not answered
	queued fifo[*Call] // calls that wait for the window
	due    bool        // it is in Conn.due
}

// isOpen reports whether the lane may send another request. mu is held.
func (c *Conn) isOpen(w *window) bool {
	return w.used < laneWindow && w.used*len(c.windows.active) < connWindow
}

// vacate takes an answered request out of its window. mu is held.
func (c *Conn) vacate(w *window, cost int) {
	w.used -= cost
	switch {
	case w.due:
	case w.queued.len() > 0:
		w.due, c.due = true, append(c.due, w)
	case w.used == 0:
		c.windows.remove(w.key, w)
	}
}

// sendQueued sends the calls for which replies have opened a window. The goroutine that reads calls
// it before it reads again, so a lane with queued calls always has a request in flight.
func (c *Conn) sendQueued() {
	if len(c.due) == 0 {
		return
	}
	now := time.Since(c.base)
	c.out.mu.Lock()
	c.mu.Lock()
	for _, w := range c.due {
		for !c.out.dead && w.queued.len() > 0 && c.isOpen(w) {
			call := w.queued.pop()
			if r := call.request(0); !c.transmit(call, w, r.cost(), now) {
				c.done = append(c.done, call)
			}
		}
		w.due = false
		c.forgetIdle(w)
	}
	c.due = c.due[:0]
	c.mu.Unlock()
	c.out.flushUnlock()
}

// forgetIdle removes the window if it has no calls. mu is held.
func (c *Conn) forgetIdle(w *window) {
	if w.used == 0 && w.queued.len() == 0 {
		c.windows.remove(w.key, w)
	}
}
