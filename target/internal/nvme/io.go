package nvme

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"time"

	"pstorage/blockstore/block"
	"pstorage/cs/wire/handoff"
	"pstorage/internal/retry"
	"pstorage/meta/rules"
	"pstorage/target/internal/iometrics"
)

// Opcodes of I/O commands.
const (
	opFlush       = 0x00
	opWrite       = 0x01
	opRead        = 0x02
	opCompare     = 0x05
	opWriteZeroes = 0x08
	opDataset     = 0x09
	opRegister    = 0x0d
	opReport      = 0x0e
	opAcquire     = 0x11
	opRelease     = 0x15
)

const (
	bitFUA        = 1 << 30 // in dword 12
	bitDeallocate = 1 << 25 // in dword 12 of Write Zeroes
	bitDiscard    = 1 << 2  // in dword 11 of Dataset Management
	rangeSize     = 16      // of a range of Dataset Management
)

const (
	// readyTimeout is how long a command waits for its volume before it ends with a path error. A
	// host without multipath retries only a few times.
	readyTimeout = 5 * time.Second
	// retryInterval is how often it looks meanwhile. Path errors of a volume are delayed as long,
	// because hosts retry at once.
	retryInterval = 50 * time.Millisecond
)

// extent is a range of bytes.
type extent struct{ from, to int64 }

func (e extent) overlaps(o extent) bool { return e.from < o.to && o.from < e.to }

// batch has the admitted commands of a queue that are not submitted yet.
type batch struct {
	commands []*command
	requests []*block.Request
}

// io admits an I/O command to its volume, or parks it.
func (q *queue) io(c *command) status {
	if q.controller.isInaccessible() {
		return anaInaccessible
	}
	n := q.controller.namespace(c.nsid())
	if n == nil {
		return invalidNamespace
	}
	if s := c.decode(n); s != success || c.req.Op == block.Discard && len(c.extents) == 0 {
		return s
	}
	c.req.Done, c.req.Owner = q, c
	if q.waitsForSpace(c) && block.Modifies(&c.req) {
		c.req.Flags |= block.RetriesNoSpace
	}
	p, s := n.path.Load(), pathError
	if p != nil {
		s = p.admit(c, q)
	}
	switch {
	case s == success:
		q.running.Add(1)
		q.batch.commands = append(q.batch.commands, c)
		return deferred
	case s == pathError && q.now.Sub(c.began) < readyTimeout:
		q.retrySoon()
	case s != deferred:
		return s
	}
	q.parked = append(q.parked, c)
	return deferred
}

func (q *queue) retrySoon() {
	if q.retry == nil {
		q.retry = time.AfterFunc(retryInterval, q.wake)
	} else {
		q.retry.Reset(retryInterval)
	}
}

// decode fills in the command's request. A reservation command has none.
func (c *command) decode(n *namespace) status {
	r, s := &c.req, success
	c.extents, c.span = c.extents[:0], extent{from: math.MaxInt64}
	switch c.opcode() {
	case opFlush:
		r.Op = block.Flush
	case opRead, opCompare:
		if r.Op, r.Data, s = block.Read, c.data, c.addBlocks(n); s == success && c.opcode() == opCompare {
			r.Data = c.buffer.Data(2 * len(c.data))[len(c.data):]
		}
	case opWrite:
		s = c.decodeWrite(n)
	case opWriteZeroes:
		if r.Op, s = block.WriteZeroes, c.addExtent(n, c.qword(5), c.blocks()); c.dword(12)&bitDeallocate == 0 {
			r.Flags |= block.NoUnmap
		}
	case opDataset:
		r.Op, s = block.Discard, c.addRanges(n)
	case opRegister, opAcquire, opRelease, opReport:
		if n.lun.Observer && c.opcode() != opReport {
			return writeProtected
		}
	default:
		return invalidOpcode
	}
	if c.aim(); s != success || !block.Modifies(r) {
		return s
	}
	// Changes are durable by default, as over iSCSI: some hypervisors never flush.
	if r.Flags |= block.FUA; (r.Op == block.Discard || c.dword(12)&bitFUA == 0) && !n.controller.writesThrough.Load() {
		r.Flags |= block.ImpliedFUA
	}
	if n.isReadOnly() {
		return writeProtected
	}
	return success
}

func (c *command) blocks() uint64 { return uint64(uint16(c.dword(12))) + 1 }

func (c *command) decodeWrite(n *namespace) status {
	r := &c.req
	r.Op, r.Data, r.Buffer = block.Write, c.data, c.buffer
	if compare := c.partner; compare != nil {
		if compare.nsid() != c.nsid() || compare.qword(5) != c.qword(5) || compare.blocks() != c.blocks() || len(compare.data) != len(c.data) {
			return invalidField
		}
		r.Op, r.Compare, r.Buffer = block.CompareAndWrite, compare.data, nil
	}
	return c.addBlocks(n)
}

// addBlocks adds the extent of a command that transfers its blocks.
func (c *command) addBlocks(n *namespace) status {
	if c.blocks()*uint64(n.blockSize) != uint64(len(c.data)) {
		return invalidDataLength
	}
	return c.addExtent(n, c.qword(5), c.blocks())
}

// addExtent joins adjacent extents, because each costs a disk flush.
func (c *command) addExtent(n *namespace, first, count uint64) status {
	if capacity := n.blocks(); first > capacity || count > capacity-first {
		return outOfRange
	}
	e := extent{int64(first) * n.blockSize, int64(first+count) * n.blockSize}
	c.span = extent{min(c.span.from, e.from), max(c.span.to, e.to)}
	if last := len(c.extents) - 1; last >= 0 && c.extents[last].to == e.from {
		c.extents[last].to = e.to
	} else if count > 0 {
		c.extents = append(c.extents, e)
	}
	return success
}

// addRanges adds the ranges to deallocate. The other attributes are only hints.
func (c *command) addRanges(n *namespace) status {
	size := (int(byte(c.dword(10))) + 1) * rangeSize
	if len(c.data) < size {
		return invalidDataLength
	}
	if c.dword(11)&bitDiscard == 0 {
		return success
	}
	for r := range slices.Chunk(c.data[:size], rangeSize) {
		if s := c.addExtent(n, le.Uint64(r[8:]), uint64(le.Uint32(r[4:]))); s != success {
			return s
		}
	}
	return success
}

// aim points the request at the command's next extent, and reports whether there is one.
func (c *command) aim() bool {
	if c.next >= len(c.extents) {
		return false
	}
	e := c.extents[c.next]
	c.req.Offset, c.req.Length = e.from, e.to-e.from
	return true
}

func (c *command) changesState() bool {
	return block.Modifies(&c.req) || c.req.Op == 0 && c.opcode() != opReport
}

// submit hands the batch to the volumes, unless the host has given the queue up. The writes are
// visible to later ones by now (NVMeLast).
func (q *queue) submit() {
	b := &q.batch
	if slices.ContainsFunc(b.commands, (*command).changesState) && q.isGivenUp() {
		q.kill()
		for _, c := range b.commands {
			q.conclude(c, pathError, q.now)
		}
		b.commands = b.commands[:0]
	}
	for i, c := range b.commands {
		u := c.path.unit
		if c.req.Op == 0 {
			go q.reserve(c)
		} else {
			b.requests = append(b.requests, &c.req)
		}
		if isLast := i+1 == len(b.commands) || b.commands[i+1].path.unit != u; isLast && len(b.requests) > 0 {
			u.dev.Submit(b.requests)
			b.requests = b.requests[:0]
		}
	}
	b.commands = b.commands[:0]
}

// isGivenUp reports whether the host may have retried the queue's commands elsewhere.
func (q *queue) isGivenUp() bool {
	leftOut, socket := q.srv.cfg.LeftOut, q.outbox.socket
	return q.dead.Load() || q.controller.keepAlive.hasExpired() && !leftOut.Has(rules.NVMeExpire) ||
		socket != nil && socket.IsClosed() && !leftOut.Has(rules.NVMeClosed)
}

// Complete implements block.Completer.
func (q *queue) Complete(batch []*block.Request) {
	now := time.Now()
	for _, r := range batch {
		q.completed(r.Owner.(*command), now)
	}
	q.outbox.flush()
}

func (q *queue) completed(c *command, now time.Time) {
	r, u := &c.req, c.path.unit
	s := statusOf(r)
	c.next++
	switch {
	case isLost(r.Err):
		u.lose()
	case errors.Is(r.Err, block.ErrLostWrites) && q.dead.Load():
		block.Unheard(u.dev) // the host will flush again (R9loss)
	case s != success:
	case c.opcode() == opCompare && !bytes.Equal(c.data, r.Data):
		s = compareFailed
	case c.aim() && q.Abandons(r):
		s = pathError
	case c.next < len(c.extents):
		go u.dev.Submit([]*block.Request{r}) // the device may hold its locks during a completion
		return
	}
	if s == pathError && c.aborted.Load() {
		s = preemptedAborted
	}
	q.conclude(c, s, now)
}

// conclude takes an admitted command off its volume, and answers it.
func (q *queue) conclude(c *command, s status, now time.Time) {
	c.path.unit.meter.Count(classes[c.req.Op], now.Sub(c.began), len(c.data), s == success)
	if s == success {
		q.controller.traffic.count(&c.req)
	}
	c.path.leave(c)
	q.running.Add(-1)
	delay := retryInterval
	if s == capacityExceeded && q.waitsForSpace(c) {
		s, delay = pathError, max(delay, spaceRetryInterval-now.Sub(c.began))
	}
	if s != pathError || q.stopping.Load() {
		q.answer(c, s)
		return
	}
	go func() {
		retry.Wait(q.stopped.Done(), delay)
		q.answer(c, pathError)
		q.outbox.flush()
	}()
}

var classes = [...]iometrics.Class{
	block.Read: iometrics.ReadData, block.Write: iometrics.WriteData, block.CompareAndWrite: iometrics.WriteData,
	block.Flush: iometrics.FlushData, block.WriteZeroes: iometrics.UnmapData, block.Discard: iometrics.UnmapData,
}

// ReaderTeam implements block.ConnectionReader.
func (q *queue) ReaderTeam() *handoff.Team { return &q.team }

// Abandons implements block.Abandoner.
func (q *queue) Abandons(r *block.Request) bool {
	return q.dead.Load() || r.Owner.(*command).aborted.Load()
}

// Hurries implements block.Hurrier: a preemption, and a queue or path that ends, wait for commands.
func (q *queue) Hurries(r *block.Request) bool {
	c := r.Owner.(*command)
	return q.stopping.Load() || c.aborted.Load() || c.path.closing.Load()
}
