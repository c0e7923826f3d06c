package netio

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// longYield is more time than a client needs to send its commands.
	longYield = 500 * time.Microsecond
	// yieldPause is for how long the server does not yield after that.
	yieldPause = time.Second
)

// yielder gives clients on the same host the time to send all they have. It belongs to the
// goroutine that reads a connection.
//
// A client with many commands to send often makes a system call for each. The first one wakes the
// server. If the scheduler runs the server on the client's own processor, the client has to wait
// while one command is answered, sends the next, and waits again. Each command then costs two
// context switches, and neither side ever has more than one to work on. A server that yields the
// processor once when it is woken finds all of them when it runs. If it has a processor of its own,
// yielding costs next to nothing.
//
// Other processes may want the processor too, and keep it for milliseconds. So after a yield that
// took long, the server does not yield for a while.
type yielder struct {
	resume time.Time // not before
}

// wake is called when the goroutine has waited for the socket and data has arrived, before it
// reads.
func (y *yielder) wake() {
	y.woken(time.Now, func() { _, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) })
}

func (y *yielder) woken(now func() time.Time, yield func()) {
	begin := now()
	if begin.Before(y.resume) {
		return
	}
	yield()
	if end := now(); end.Sub(begin) > longYield {
		y.resume = end.Add(yieldPause)
	}
}

// withinHost reports whether both ends of a connection are on this host.
func withinHost(c net.Conn) bool {
	here, ok := c.LocalAddr().(*net.TCPAddr)
	there, also := c.RemoteAddr().(*net.TCPAddr)
	return ok && also && (there.IP.IsLoopback() || there.IP.Equal(here.IP))
}
