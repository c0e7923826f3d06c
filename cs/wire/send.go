package wire

import (
	"fmt"
	"time"

	"pstorage/cs/chunk"
)

// Send starts every call and never waits. Invalid calls come back with Status BadRequest, and calls
// for which there is no connection with Err set.
func (c *Conn) Send(calls []*Call) {
	if all := c.multi.all.Load(); all != nil {
		c.divide(calls, *all)
	} else {
		c.send(calls)
	}
}

// send is Send over this connection.
func (c *Conn) send(calls []*Call) {
	var refused []*Call
	c.out.mu.Lock()
	if c.out.dead {
		c.out.mu.Unlock()
		c.refuse(calls)
		return
	}
	now := time.Since(c.base)
	c.mu.Lock()
	for _, call := range calls {
		if !c.admit(call, now) {
			refused = append(refused, call)
		}
	}
	c.countCalls(len(calls), now)
	inline := c.chooseReader(calls)
	c.mu.Unlock()
	c.out.flushUnlock()
	if inline && !calls[0].Team.Take(c) {
		c.Pass()
	}
	for _, call := range refused {
		call.Done.CompleteCalls([]*Call{call})
	}
}

// refuse completes calls that cannot be sent because the connection has failed.
func (c *Conn) refuse(calls []*Call) {
	err := c.Err()
	if err == nil { // the writer has failed, but the reader has not noticed yet
		err = fmt.Errorf("%w: %s: %w", ErrConn, c.addr, ErrClosed)
	}
	for _, call := range calls {
		call.Err = err
	}
	HandBack(calls)
}

// admit transmits the call, or queues it until its window opens. out.mu and mu are held, and the
// outbox is alive, so the reader has not completed the outstanding calls yet.
func (c *Conn) admit(call *Call, now time.Duration) bool {
	call.Err, call.Status, call.Aux0, call.Aux1 = nil, OK, 0, 0
	if !call.valid() {
		call.Status = BadRequest
		return false
	}
	r := call.request(0)
	key := r.lane()
	w := c.windows.get(key)
	w.key = key
	if w.queued.len() > 0 || !c.isOpen(w) {
		w.queued.push(call)
		return true
	}
	sent := c.transmit(call, w, r.cost(), now)
	c.forgetIdle(w)
	return sent
}

// transmit gives the call a slot and queues its frame. The conditions of admit apply.
func (c *Conn) transmit(call *Call, w *window, cost int, now time.Duration) bool {
	i, ok := c.takeSlot()
	if !ok {
		call.Err = fmt.Errorf("%w: %s: %w", ErrConn, c.addr, ErrTooManyCalls)
		return false
	}
	s := &c.slots[i]
	s.call, s.sent, s.window, s.cost = call, now, w, cost
	w.used += cost
	s.uses++
	s.encode(uint64(s.uses)<<32 | uint64(i))
	end := c.out.push(s.head, nil)
	if len(call.Data) > 0 {
		end = c.out.push(call.Data, nil)
	}
	if len(call.Body) > 0 {
		end = c.out.push(call.Body, nil)
	}
	s.end = end
	return true
}

func (c *Conn) takeSlot() (i uint32, ok bool) {
	if n := len(c.free); n > 0 {
		i = c.free[n-1]
		c.free = c.free[:n-1]
		return i, true
	}
	if len(c.slots) == MaxCalls {
		return 0, false
	}
	c.slots = append(c.slots, slot{})
	return uint32(len(c.slots) - 1), true
}

// encode encodes the header and the sums of the slot's call.
func (s *slot) encode(id uint64) {
	r := s.call.request(id)
	if cap(s.head) < RequestSize {
		s.head = make([]byte, 0, RequestSize+4)
	}
	s.head = s.head[:RequestSize]
	r.put(s.head)
	s.head = appendSums(s.head, s.call.Sums)
}

// request returns the call's header.
func (call *Call) request(id uint64) request {
	return request{op: call.Op, flags: call.Flags, sums: uint16(len(call.Sums)), id: id, chunk: call.Chunk,
		layer: call.Layer, epoch: call.Epoch, version: call.Version, offset: call.Offset, length: call.Length,
		payload: uint32(4*len(call.Sums) + len(call.Data) + len(call.Body))}
}

// valid reports whether the call's parts fit together.
func (call *Call) valid() bool {
	if len(call.Body) > 0 && (len(call.Data) > 0 || len(call.Sums) > 0) {
		return false
	}
	if len(call.Sums) > MaxSums || len(call.Data) > MaxData || 4*len(call.Sums)+len(call.Data)+len(call.Body) > MaxPayload {
		return false
	}
	blocks := int(call.Length / chunk.BlockSize)
	aligned := call.Length%chunk.BlockSize == 0 && call.Offset%chunk.BlockSize == 0 && blocks > 0
	switch call.Op {
	case OpWrite:
		return len(call.Data) == int(call.Length) && call.Length > 0 && len(call.Sums) == blocksTouched(call.Offset, call.Length)
	case OpAtomic:
		return aligned && len(call.Sums) == blocks && len(call.Data) == chunk.BlockSize*dataBlocks(call.Sums)
	case OpRead, OpReadLayer:
		return aligned && call.Length <= MaxData && len(call.Dst) >= int(call.Length)
	case OpTable, OpTableLayer, OpOwnTable:
		return aligned && blocks <= MaxSums
	case OpDigest, OpDigestLayer:
		return aligned && call.Length <= MaxData
	}
	return true
}
