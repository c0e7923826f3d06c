package wire

import (
	"context"
	"slices"
	"sync"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

// InProcessConn is the in-process transport: a session of a client in the server's own process.
//
//   - A read whose data are in the page cache is done when Send returns: the sender reads them
//     directly into Dst.
//   - Writes may have to wait for a disk, but a sender must not wait. So other goroutines do them
//     (writeQueue).
//   - All other calls take a connection in memory. So do reads that could not be done in place, for
//     whatever reason; the reply then has the reason.
type InProcessConn struct {
	*Conn
	server *Server
	queue  *writeQueue
}

// ConnectInProcess opens a session for a client in the server's own process.
func (s *Server) ConnectInProcess(ctx context.Context, hello Hello) (*InProcessConn, error) {
	client, server := newPipe()
	sc := s.start(server)
	c, err := Open(ctx, client, inProcessAddr{}.String(), hello)
	if err != nil {
		return nil, err
	}
	n := &InProcessConn{c, s, newWriteQueue(sc)}
	go n.queue.run()
	go func() {
		<-c.Closed()
		n.queue.end(c.Err())
	}()
	return n, nil
}

// Oldest returns the age of the oldest unanswered call, or 0.
func (n *InProcessConn) Oldest() time.Duration { return max(n.Conn.Oldest(), n.queue.oldest()) }

// Send starts every call and never waits. Reads may be completed before it returns.
func (n *InProcessConn) Send(calls []*Call) {
	done := 0
	if n.server.directReads.TryRLock() {
		done = n.server.readNow(calls, n.queue.sc.question)
		n.server.directReads.RUnlock()
	}
	rest := calls[done:]
	if rest = rest[n.queue.take(rest):]; len(rest) > 0 {
		n.Conn.Send(rest)
	}
	HandBack(calls[:done])
}

// readNow does the reads that need not wait for the disk, all together, and moves them to the
// front. It returns their number. question is that of the session.
func (s *Server) readNow(calls []*Call, question uint64) (done int) {
	t := directReadPool.Get().(*directRead)
	defer t.giveBack()
	for i, call := range calls {
		if s.confirmation.covers(question) && readable(call) && t.hasRoom(call) {
			t.add(call, i)
		}
	}
	if len(t.reads) == 0 {
		return 0
	}
	begin := time.Now()
	s.cfg.Engine.ReadNow(t.reads)
	for k, i := range t.from {
		if t.reads[k].Err != nil {
			continue
		}
		call := calls[i]
		call.Err, call.Status, call.Aux0, call.Aux1 = nil, OK, 0, Cached
		if call.Skip.Empty() {
			scatterInPlace(call)
		} else {
			scatter(call, t.reads[k].Dst)
		}
		s.stats.count(&request{op: OpRead, length: call.Length}, OK)
		if k%sampleInterval == 0 {
			s.stats.measured(OpRead, time.Since(begin), min(sampleInterval, len(t.from)-k))
		}
		calls[done], calls[i] = call, calls[done]
		done++
	}
	return done
}

// readable tells whether a call is a read that can be done without the connection.
func readable(call *Call) bool {
	frozen := call.Flags == FlagFrozen
	return call.Op == OpRead && call.valid() && (frozen || call.Flags == 0 && call.Epoch != 0)
}

// directRead is the scratch memory of readNow.
type directRead struct {
	reads []storeapi.Read
	from  []int // indices of the calls that they belong to
	// buffers take the packed data of reads that skip blocks, and so cannot use Dst for them.
	buffers [][]byte
}

// maxDirectBuffers bounds directRead.buffers. Further reads take the connection.
const maxDirectBuffers = 8

func (t *directRead) hasRoom(call *Call) bool {
	return call.Skip.Empty() || len(t.buffers) < maxDirectBuffers
}

var directReadPool = sync.Pool{New: func() any { return new(directRead) }}

func (t *directRead) add(call *Call, i int) {
	blocks := int(call.Length / chunk.BlockSize)
	call.Codes = slices.Grow(call.Codes[:0], blocks)[:blocks]
	dst := call.Dst[:0]
	if !call.Skip.Empty() {
		dst = bufferFor(nil, max(int(call.Length), 1<<leastLarge))
		t.buffers = append(t.buffers, dst)
	}
	t.reads = append(t.reads, storeapi.Read{
		Chunk:  call.Chunk,
		Access: storeapi.Access{Epoch: call.Epoch, Version: call.Version, Layer: call.Layer, Frozen: call.Flags == FlagFrozen},
		Off:    call.Offset, Length: call.Length, Codes: call.Codes, Dst: dst,
	})
	t.from = append(t.from, i)
}

func (t *directRead) giveBack() {
	for _, b := range t.buffers {
		recycle(b)
	}
	clear(t.reads)
	clear(t.buffers)
	t.reads, t.from, t.buffers = t.reads[:0], t.from[:0], t.buffers[:0]
	directReadPool.Put(t)
}
