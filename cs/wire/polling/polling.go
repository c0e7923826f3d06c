// Package polling makes request and reply on one host faster: it lets the goroutine that reads a
// socket stay awake for a moment when the next message is about to come (adaptive polling).
//
// Putting a thread to sleep and waking it takes longer than many a request. The sender pays for it,
// since its system call does the waking. On an idle machine, with five daemons on one host,
// measured in turns, there were 1.36 times the single writes and 1.24 times the single reads with
// this package than without it.
//
// # How a reader waits
//
//  1. A reader that finds nothing to read asks Reader.Again whether to look again. For 50 µs the
//     answer is yes, and the processor is offered to other threads in between.
//  2. If nothing has arrived by then, the reader sleeps. After each vain attempt it skips polling
//     for a while: twice as many waits each time.
//  3. In each process, only one reader for every two processors may be awake at a time, but at
//     least one. The other processors are left for work.
//  4. A reader that notices that it was interrupted concludes that other threads wait for a
//     processor. Then no reader stays awake for a while.
//
// Polling all the time would not help: if the next message takes longer, or the client itself needs
// the processor, polling only costs.
//
// Two more things save system calls and wake-ups:
//
//   - A BlockingReader sleeps in the system call that receives the message, and keeps the watchdog
//     thread of Go's scheduler quiet meanwhile (blocking_reader.go).
//   - A Conn has the Go runtime watch its socket only while a goroutine sleeps (conn.go).
package polling

import (
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// window is how long a reader stays awake: a little longer than a client on the same host takes
// between an answer and its next request.
const window = 50 * time.Microsecond

// awake counts the process's readers that are awake.
var awake atomic.Int32

// Reader remembers how the waits of one connection went. Only the goroutine that reads may use it.
// The zero value is ready.
type Reader struct {
	until   time.Time // end of the present wait; zero: none
	looked  time.Time // when it looked last in this wait
	backoff Backoff
}

// Again is called when there is nothing to read, but the other side is to speak next. It returns
// true if it is worth looking again, after it has yielded the processor, and false if the reader
// should sleep.
func (r *Reader) Again() bool {
	again := r.again(time.Now())
	if again {
		yield()
	}
	return again
}

// Asleep tells whether the reader should sleep at once in this wait, because polling was in vain
// before.
func (r *Reader) Asleep() bool { return r.until.IsZero() && !r.backoff.Due() }

// yield offers the processor to other threads.
func yield() { _, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) }

// mayStayAwake counts one more reader as awake, and tells whether that many may be.
func mayStayAwake() bool { return int(awake.Add(1)) <= max(1, runtime.GOMAXPROCS(0)/2) }

func (r *Reader) again(now time.Time) bool {
	switch {
	case !r.until.IsZero():
		cpuContention.observe(r.looked, now)
		r.looked = now
		if now.Before(r.until) {
			return true
		}
		r.backoff.Failed(maxSkipped)
		r.end()
		return false
	case cpuContention.detected(now) || !r.backoff.Due():
		return false
	case !mayStayAwake():
		awake.Add(-1)
		return false
	}
	r.until, r.looked = now.Add(window), now
	return true
}

func (r *Reader) end() {
	r.until = time.Time{}
	awake.Add(-1)
}

// Came is called when a read has returned bytes or an error.
func (r *Reader) Came() {
	if !r.until.IsZero() {
		r.backoff.Succeeded()
		r.end()
	}
}
