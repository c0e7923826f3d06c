package wire

import "io"

// A connection without a file descriptor (one of a simulation, a full pipe) can only be written by
// calls that may block. So the writer goroutine does all writes, and joins small buffers, since
// each Write costs as much as a system call.

// plainMax is the most bytes that are joined into one Write. A larger buffer is written by itself.
const plainMax = 64 << 10

// plainWriter is the writer goroutine of such a connection.
func (o *outbox) plainWriter() {
	for range o.wake {
		for o.writePlain() {
		}
	}
}

// writePlain writes the first buffers of the queue; it reports whether there are more. They count
// as sent once they are copied, so hasLeft never waits for the Write: the other side may not read
// the rest until its reply to the first part was taken.
func (o *outbox) writePlain() (more bool) {
	o.mu.Lock()
	o.plain = o.plain[:0]
	for i := o.head; i < len(o.queue) && (i == o.head || len(o.plain)+len(o.queue[i].p) <= plainMax); i++ {
		o.plain = append(o.plain, o.queue[i].p...)
	}
	o.advance(len(o.plain))
	o.mu.Unlock()
	_, err := o.nc.Write(o.plain)
	if err != nil {
		o.nc.Close() // the reading side ends too
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.n, o.errno = 0, 0
	return o.account(err)
}

// receivePlain reads into first alone, for receive.
func (c *Conn) receivePlain(first []byte) (int, error) {
	n, err := c.intake.read(first)
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}
