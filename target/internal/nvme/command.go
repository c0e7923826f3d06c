package nvme

import (
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/target/internal/netio"
)

// entry is a submission queue entry.
type entry [64]byte

const opFabrics = 0x7f

// The values of the FUSE field.
const (
	fusedFirst  = 1
	fusedSecond = 2
)

// The directions of a transfer, which are the lowest bits of an opcode.
const (
	toController = 1
	toHost       = 2
)

// The types of SGL descriptors.
const (
	sglInCapsule = 0x01
	sglTransport = 0x5a
)

func (e *entry) opcode() byte       { return e[0] }
func (e *entry) fuse() byte         { return e[1] & 3 }
func (e *entry) id() uint16         { return le.Uint16(e[2:]) }
func (e *entry) nsid() uint32       { return le.Uint32(e[4:]) }
func (e *entry) fabricsType() byte  { return e[4] }
func (e *entry) dword(n int) uint32 { return le.Uint32(e[4*n:]) }
func (e *entry) qword(n int) uint64 { return le.Uint64(e[8*n:]) }
func (e *entry) length() int        { return int(e.dword(8)) }

func (e *entry) direction() byte {
	if e.opcode() == opFabrics {
		return e.fabricsType() & 3
	}
	return e.opcode() & 3
}

// command is a command of a queue. It belongs to the queue's reader until it is submitted or
// answered.
type command struct {
	entry
	tag uint16 // its index in the pool, and its transfer tag
	req block.Request
	progress

	aborted atomic.Bool // by a preemption
	waiters []func()    // called when the write has left the volume; guarded by unit.mu
	extents []extent    // that it accesses
	span    extent      // covers them all
	r2t     [shortHeader + netio.DigestSize]byte
	reply   [shortHeader + netio.DigestSize]byte
}

// progress has the fields that begin anew with each command.
type progress struct {
	began   time.Time
	refusal status // found before its execution
	result  uint64 // the first two dwords of its completion

	buffer *netio.Buffer
	data   []byte
	memory int64
	shared bool // its memory is from the server's budget

	received int      // bytes from the host
	hasData  bool     // nothing more is to be transferred before its execution
	partner  *command // the other one of a fused pair
	path     *path    // set while it is admitted to a volume
	next     int      // the index of the extent at the volume
}

// checkTransfer checks the data pointer, and returns the data that has come in the capsule.
func (c *command) checkTransfer(p pdu) ([]byte, status) {
	switch offset, n := c.qword(3), c.length(); {
	case n == 0:
		return nil, success
	case n > maxTransfer || n < 0 || c.direction() != toController && c.direction() != toHost:
		return nil, invalidField
	case c.entry[39] == sglTransport:
		return nil, success
	case c.entry[39] != sglInCapsule || c.direction() != toController:
		return nil, invalidSGLType
	case offset > uint64(len(p.data)):
		return nil, invalidSGLOffset
	case n > len(p.data[offset:]):
		return nil, invalidDataLength
	case p.damaged:
		return nil, damagedData
	default:
		return p.data[offset:][:n], success
	}
}

// respond sets the data for the host, and pads it with zeros.
func (c *command) respond(data []byte) status {
	clear(c.data[copy(c.data, data):])
	return success
}

const (
	// ownMemory is what a queue may always use, so that no other one can starve it. A single
	// command may exceed it.
	ownMemory = 256 << 10
	// maxShared limits what one queue takes from the server's budget.
	maxShared = 32 << 20
)

// pool has the commands of a queue, and accounts for their memory.
type pool struct {
	budget *atomic.Int64 // the free memory of the server
	inUse  sync.WaitGroup

	mu          sync.Mutex
	free        []*command
	all         []*command // only the reader changes it, and reads it without mu
	own, shared int64
	starved     bool // a command waits for memory
}

// get returns a command, or nil if limit are in use.
func (p *pool) get(limit int) (c *command) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch last := len(p.free) - 1; {
	case last >= 0:
		c, p.free = p.free[last], p.free[:last]
	case len(p.all) < limit:
		c = &command{tag: uint16(len(p.all))}
		p.all = append(p.all, c)
	default:
		return nil
	}
	p.inUse.Add(1)
	return c
}

// equip gives a command a buffer, with extra bytes behind its data. It fails only while another
// command of the queue has memory, so a later put reports when to try again.
func (p *pool) equip(c *command, extra int) bool {
	n := netio.BufferSize(c.length() + extra)
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.shared = p.own > 0 && p.own+n > ownMemory; !c.shared {
		p.own += n
	} else if p.budget.Add(-n) >= 0 && p.shared+n <= maxShared {
		p.shared += n
	} else {
		p.budget.Add(n)
		p.starved = true
		return false
	}
	c.memory, c.buffer = n, netio.NewBuffer(c.length()+extra)
	c.data = c.buffer.Data(c.length())
	return true
}

// put frees a command, and reports whether another one has waited for memory.
func (p *pool) put(c *command) (starved bool) {
	if c.buffer != nil {
		c.buffer.Release()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.shared {
		p.shared -= c.memory
		p.budget.Add(c.memory)
	} else {
		p.own -= c.memory
	}
	c.progress, c.req = progress{}, block.Request{}
	c.aborted.Store(false)
	p.free = append(p.free, c)
	p.inUse.Done()
	starved, p.starved = p.starved, false
	return starved
}
