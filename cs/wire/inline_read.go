package wire

import (
	"syscall"
	"time"

	"pstorage/cs/wire/handoff"
	"pstorage/internal/retry"
)

// inlineReads lets the goroutine that waits for a reply read it from the client's connection.
//
// Normally the connection's reader goroutine reads all replies, and wakes the goroutine that waits
// for each. Waking a thread and some system calls for each call together take longer than a small
// write. If a client of a front end waits for each of its requests, the goroutine that has read the
// request has nothing else to do. So it receives the reply itself, as the inline reader:
//
//  1. The reader goroutine reads, until some calls in a row could have been read inline and nothing
//     is outstanding. Then it pauses.
//  2. The next such call makes its sender the inline reader, until the call is answered.
//  3. If other calls are outstanding then, or the answer takes long, the inline reader wakes the
//     reader goroutine.
//
// Only one goroutine at a time may use the reader's fields. The field reader says which, and
// changes only with Conn.mu held. So there is always a goroutine that waits for outstanding
// replies, or soon will: an inline reader may have to wait for three servers, one after the other.
// If that takes long, its pool passes the rest on (package handoff).
type inlineReads struct {
	reader     replyReader
	streak     int           // calls in a row that could have been read inline
	pauseAfter int           // how many of them make the reader goroutine pause
	call       *Call         // the call that the inline reader waits for; nil: it was answered
	err        error         // error that an inline reader has met
	count      int           // inline reads so far
	wake       chan struct{} // tells the reader goroutine to read again
}

// replyReader says which goroutine reads the replies of a connection.
type replyReader uint8

const (
	readerGoroutine replyReader = iota
	noReader
	inlineReader
)

const (
	// minStreak and maxStreak bound how many calls in a row could have been read inline before the
	// reader goroutine pauses. An inline reader that leaves calls of others doubles that number.
	// Otherwise several clients that wait for each request would wake the reader goroutine all the
	// time.
	minStreak = 3
	maxStreak = 1024
	// pauseCheckInterval is how often the pausing reader goroutine checks whether the connection has
	// ended.
	pauseCheckInterval = 100 * time.Millisecond
)

func (r *inlineReads) init() { r.pauseAfter, r.wake = minStreak, make(chan struct{}, 1) }

var _ handoff.Work = (*Conn)(nil)

// chooseReader decides which goroutine will read the replies to calls that are about to be sent. It
// returns true if that is an inline reader, provided that the call's pool accepts the connection.
// mu is held.
func (c *Conn) chooseReader(calls []*Call) bool {
	if !c.blocks {
		return false
	}
	r := &c.inline
	alone := len(calls) == 1 && c.outstanding() == 1 && calls[0].Team.Patient()
	switch {
	case !alone:
		r.streak = 0
	case r.reader == noReader:
		r.reader, r.call = inlineReader, calls[0]
		return true
	default:
		r.streak++
	}
	if r.reader == noReader {
		c.wakeReader()
	}
	return false
}

// outstanding returns the number of unanswered calls. mu is held.
func (c *Conn) outstanding() int { return len(c.slots) - len(c.free) }

// wakeReader lets the reader goroutine read again. Only the goroutine that owns the reader's fields
// calls it, with mu held.
func (c *Conn) wakeReader() {
	c.inline.reader, c.inline.call = readerGoroutine, nil
	retry.Wake(c.inline.wake)
}

// Pass implements handoff.Work: the reader goroutine reads the reply instead.
func (c *Conn) Pass() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wakeReader()
}

// Do implements handoff.Work: it does the inline read.
func (c *Conn) Do() {
	err := c.receiveOne()
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &c.inline
	r.count++
	r.err = err
	if err != nil || c.outstanding() > 0 {
		r.pauseAfter = min(2*r.pauseAfter, maxStreak)
		c.wakeReader()
	} else {
		r.pauseAfter = max(r.pauseAfter-1, minStreak)
		r.reader = noReader
	}
}

// receiveOne receives until the inline reader's call is answered, or nothing has arrived for a
// while.
func (c *Conn) receiveOne() error {
	for {
		n, err := c.intake.await(c.in.buf[c.in.w:c.readTo()])
		if err == syscall.EAGAIN {
			return nil
		}
		c.in.received(n)
		if err == nil {
			err = c.parse()
		}
		c.deliver()
		if err != nil || c.answered() {
			return err
		}
	}
}

func (c *Conn) answered() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.inline.call == nil
}

// pauseReading makes the reader goroutine wait while inline readers read. It returns an error if
// the connection has failed.
func (c *Conn) pauseReading() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &c.inline
	if r.streak < r.pauseAfter || c.outstanding() > 0 {
		return nil
	}
	r.reader, r.streak = noReader, 0
	tick := time.NewTicker(pauseCheckInterval)
	defer tick.Stop()
	for closed := c.closed; r.reader != readerGoroutine; {
		seen, look := r.count, false
		c.mu.Unlock()
		select {
		case <-r.wake:
		case <-closed:
			closed, look = nil, true // inline readers will notice too
		case <-tick.C:
			look = true
		}
		c.mu.Lock()
		if look && r.reader == noReader && r.count == seen {
			r.reader = readerGoroutine
		}
	}
	return r.err
}
