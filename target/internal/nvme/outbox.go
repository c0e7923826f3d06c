package nvme

import (
	"net"
	"sync"
	"time"

	"pstorage/target/internal/netio"
)

// writeTimeout is how long a host may accept no data before its connection is closed.
const writeTimeout = 60 * time.Second

// outbox sends the PDUs of a queue. Whoever adds PDUs sends them too, unless another goroutine is
// sending or the reader is in the middle of a batch.
type outbox struct {
	conn   net.Conn
	socket *netio.Socket  // nil: the connection is no socket
	sent   func(*command) // gets a command whose reply is sent, or never will be
	failed func()

	mu      sync.Mutex
	waiting parcel
	corked  bool
	sending bool
	idle    chan struct{} // if not nil, it is closed when the sending ends
	current parcel        // used by the goroutine that is sending
	next    int           // the first piece of current that is not written completely
}

// parcel has PDUs, and the commands that they answer.
type parcel struct {
	pieces   [][]byte
	commands []*command
}

// add queues PDUs until the next flush. answered may be nil.
func (o *outbox) add(piece []byte, answered *command) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.waiting.pieces = append(o.waiting.pieces, piece); answered != nil {
		o.waiting.commands = append(o.waiting.commands, answered)
	}
}

func (o *outbox) setCorked(corked bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.corked = corked
}

// flush sends what waits. It never blocks.
func (o *outbox) flush() {
	if o.take(false) {
		o.transmit(false)
	}
}

// take makes the waiting PDUs the current ones, and reports whether the caller has to send them.
// isSender says that it has sent the previous ones.
func (o *outbox) take(isSender bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !isSender && (o.sending || o.corked) {
		return false
	}
	if o.sending = len(o.waiting.pieces) > 0; o.sending {
		o.current, o.waiting, o.next = o.waiting, parcel{o.current.pieces[:0], o.current.commands[:0]}, 0
	} else if o.idle != nil {
		close(o.idle)
		o.idle = nil
	}
	return o.sending
}

// awaitSent waits until no goroutine is sending.
func (o *outbox) awaitSent() {
	idle := make(chan struct{})
	o.mu.Lock()
	if o.sending {
		o.idle = idle
	} else {
		close(idle)
	}
	o.mu.Unlock()
	<-idle
}

func (o *outbox) transmit(mayWait bool) {
	for more := true; more; more = o.take(true) {
		for o.next < len(o.current.pieces) {
			n, err := o.write(mayWait)
			if err != nil {
				o.failed()
				break
			}
			if n == 0 && !mayWait {
				go o.transmit(true)
				return
			}
			o.advance(n)
		}
		for _, c := range o.current.commands {
			o.sent(c)
		}
		clear(o.current.pieces)
	}
}

func (o *outbox) write(mayWait bool) (int, error) {
	if mayWait {
		o.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
		defer o.conn.SetWriteDeadline(time.Time{})
	}
	switch pieces := o.current.pieces[o.next:]; {
	case o.socket != nil:
		return o.socket.Write(pieces[:min(len(pieces), netio.MaxVectors)], mayWait)
	case mayWait:
		return o.conn.Write(pieces[0])
	}
	return 0, nil
}

func (o *outbox) advance(written int) {
	for pieces := o.current.pieces; written > 0; {
		n := min(written, len(pieces[o.next]))
		if pieces[o.next], written = pieces[o.next][n:], written-n; len(pieces[o.next]) == 0 {
			o.next++
		}
	}
}
