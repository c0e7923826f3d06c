package vhosttest

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// SectorSize is the unit of offsets on the disk.
const SectorSize = 512

// Types of requests.
const (
	Read        = 0
	Write       = 1
	Flush       = 4
	Serial      = 8
	Discard     = 11
	WriteZeroes = 13
)

// Results of requests.
const (
	OK          = 0
	IOError     = 1
	Unsupported = 2
	Unanswered  = 0xff
)

// Flags of descriptors.
const (
	Next     = 1
	Writable = 2
	Indirect = 4
)

// A queue's memory has its three rings, and then a slot for each descriptor. A slot has a page with
// an indirect table, the header, the range and the status, and then the data.
const (
	headerAt, rangeAt, statusAt = 1024, 1040, 1056
	descriptorSize              = 16
)

// ringBytes is the space for each of the three rings.
func (o Options) ringBytes() int { return max(8*PageSize, o.QueueSize*descriptorSize) }

func (o Options) queueBytes() int { return 3*o.ringBytes() + o.QueueSize*(PageSize+o.SlotBytes) }

// Descriptor is an entry of a descriptor table.
type Descriptor struct {
	Address     uint64
	Length      uint32
	Flags, Next uint16
}

// Request is a request to the disk.
type Request struct {
	Type           uint32
	Offset, Length int64  // bytes
	Flags          uint32 // of a discard or of a request to write zeros
}

// Queue is a virtqueue. A request uses a slot, whose number is that of its head descriptor.
type Queue struct {
	// Guest addresses of the rings.
	Table, AvailableRing, UsedRing uint64

	guest        *Guest
	index, size  int
	kick, call   int
	interrupts   *os.File // of call
	available    uint16   // next index to fill
	kicked, used uint16   // available index at the last Kick, and next used index to read
}

func newQueue(g *Guest, index int) (q *Queue, err error) {
	base, ringBytes := uint64(index*g.options.queueBytes()), uint64(g.options.ringBytes())
	q = &Queue{guest: g, index: index, size: g.options.QueueSize, Table: base, AvailableRing: base + ringBytes, UsedRing: base + 2*ringBytes}
	if q.kick, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK); err != nil {
		return nil, err
	}
	if q.call, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK); err != nil {
		return nil, errors.Join(err, unix.Close(q.kick))
	}
	q.interrupts = os.NewFile(uintptr(q.call), "call")
	return q, nil
}

func (q *Queue) state(n int) []byte { return words(uint64(n)<<32 | uint64(q.index)) }

func (q *Queue) start() error {
	g := q.guest
	return errors.Join(g.Send(setVringNum, q.state(q.size)), g.Send(setVringBase, q.state(int(q.UsedIndex()))), q.sendAddresses(),
		g.Send(setVringCall, q.state(0), q.call), g.Send(setVringKick, q.state(0), q.kick), g.Send(setVringEnable, q.state(1)))
}

func (q *Queue) sendAddresses() error {
	logged := 0
	if q.guest.log != nil {
		logged = 1
	}
	return q.guest.Send(setVringAddr, append(q.state(logged), words(userBase+q.Table, userBase+q.UsedRing, userBase+q.AvailableRing, q.UsedRing)...))
}

// Slot returns the guest address of a slot, which is that of its indirect table.
func (q *Queue) Slot(slot int) uint64 {
	return q.Table + uint64(3*q.guest.options.ringBytes()+slot*(PageSize+q.guest.options.SlotBytes))
}

// Data returns the data buffer of a slot.
func (q *Queue) Data(slot int) []byte {
	return q.guest.Memory[q.Slot(slot)+PageSize:][:q.guest.options.SlotBytes]
}

// Status returns the result of a slot's request.
func (q *Queue) Status(slot int) byte { return q.guest.Memory[q.Slot(slot)+statusAt] }

// Prepare fills in the header and the status of a slot, and appends the descriptors of the request
// to chain.
func (q *Queue) Prepare(chain []Descriptor, slot int, r Request) []Descriptor {
	at := q.Slot(slot)
	page := q.guest.Memory[at:]
	le.PutUint64(page[headerAt:], uint64(r.Type))
	le.PutUint64(page[headerAt+8:], uint64(r.Offset/SectorSize))
	page[statusAt] = Unanswered
	chain = append(chain, Descriptor{at + headerAt, 16, Next, 1})
	switch r.Type {
	case Read, Serial:
		chain = append(chain, Descriptor{at + PageSize, uint32(r.Length), Next | Writable, 2})
	case Write:
		chain = append(chain, Descriptor{at + PageSize, uint32(r.Length), Next, 2})
	case Discard, WriteZeroes:
		le.PutUint64(page[rangeAt:], uint64(r.Offset/SectorSize))
		le.PutUint64(page[rangeAt+8:], uint64(r.Flags)<<32|uint64(r.Length/SectorSize))
		chain = append(chain, Descriptor{at + rangeAt, 16, Next, 2})
	}
	return append(chain, Descriptor{at + statusAt, 1, Writable, 0})
}

// PutDescriptors writes descriptors to a table at a guest address.
func (q *Queue) PutDescriptors(table uint64, descriptors ...Descriptor) {
	for i, d := range descriptors {
		b := q.guest.Memory[table+uint64(i*descriptorSize):]
		le.PutUint64(b, d.Address)
		le.PutUint64(b[8:], uint64(d.Next)<<48|uint64(d.Flags)<<32|uint64(d.Length))
	}
}

// Add adds a request to the available ring. The data of a write must be in the slot.
func (q *Queue) Add(slot int, r Request) {
	var space [3]Descriptor
	q.AddChain(slot, q.Prepare(space[:0], slot, r))
}

// AddChain is Add for any descriptors, which it puts into the slot's indirect table.
func (q *Queue) AddChain(slot int, chain []Descriptor) {
	q.PutDescriptors(q.Slot(slot), chain...)
	q.PutDescriptors(q.Table+uint64(slot*descriptorSize), Descriptor{q.Slot(slot), uint32(len(chain) * descriptorSize), Indirect, 0})
	q.AddHead(uint16(slot))
}

// AddHead adds any head to the available ring.
func (q *Queue) AddHead(head uint16) {
	le.PutUint16(q.guest.Memory[q.AvailableRing+uint64(4+2*(int(q.available)%q.size)):], head)
	q.available++
}

func (q *Queue) word(address uint64) *atomic.Uint32 {
	return (*atomic.Uint32)(unsafe.Pointer(&q.guest.Memory[address]))
}

// Kick shows the added requests to the server, and notifies it if it has asked for that.
func (q *Queue) Kick() error {
	from := q.kicked
	q.kicked = q.available
	q.word(q.AvailableRing).Store(uint32(q.available) << 16)
	event := uint16(q.word(q.UsedRing + uint64(4+8*q.size)).Load())
	if q.guest.Features&FeatureEventIndex != 0 && event-from >= q.available-from {
		return nil
	}
	one := [8]byte{1}
	_, err := unix.Write(q.kick, one[:])
	return err
}

// UsedIndex returns the number of answers, modulo 65,536.
func (q *Queue) UsedIndex() uint16 { return uint16(q.word(q.UsedRing).Load() >> 16) }

// Wait waits for at least one answer, and appends the slots of all new answers.
func (q *Queue) Wait(slots []int) ([]int, error) {
	for q.UsedIndex() == q.used {
		if q.word(q.AvailableRing + uint64(4+2*q.size)).Store(uint32(q.used)); q.UsedIndex() != q.used {
			break
		}
		var count [8]byte
		_ = q.interrupts.SetReadDeadline(time.Now().Add(Timeout)) // an eventfd supports it
		if _, err := q.interrupts.Read(count[:]); err != nil {
			return slots, fmt.Errorf("no interrupt: %w", err)
		}
	}
	for end := q.UsedIndex(); q.used != end; q.used++ {
		slots = append(slots, int(le.Uint32(q.guest.Memory[q.UsedRing+uint64(4+8*(int(q.used)%q.size)):])))
	}
	return slots, nil
}

// Do executes a request in slot 0 of an idle queue, and returns its status.
func (q *Queue) Do(r Request) (status byte, err error) {
	q.Add(0, r)
	if err = q.Kick(); err == nil {
		_, err = q.Wait(nil)
	}
	return q.Status(0), err
}

// Run keeps up to depth requests in flight on an idle queue until next has no more, and fails if
// one fails. It calls done, unless that is nil, for each answered slot.
func (q *Queue) Run(depth int, next func(slot int) (Request, bool), done func(slot int)) (err error) {
	free := make([]int, depth)
	for slot := range free {
		free[slot] = slot
	}
	for inflight := 0; ; inflight -= len(free) {
		for _, slot := range free {
			if r, ok := next(slot); ok {
				q.Add(slot, r)
				inflight++
			}
		}
		if err := q.Kick(); err != nil || inflight == 0 {
			return err
		}
		if free, err = q.Wait(free[:0]); err != nil {
			return err
		}
		for _, slot := range free {
			if status := q.Status(slot); status != OK {
				return fmt.Errorf("a request has failed with status %d", status)
			} else if done != nil {
				done(slot)
			}
		}
	}
}
