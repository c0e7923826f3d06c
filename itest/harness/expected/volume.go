// Package expected writes to a volume, and checks what can be read back, also after crashes.
//
// # DESIGN
//
// Every write has a number, and each sector that it writes contains the sector's own number and the
// write's. For each sector the model knows the last acknowledged write. If a later write is in
// flight or was cut off, it knows that one, too. A read must return one of the two, for each
// sector. No two requests in flight touch the same sector.
//
// Goroutines: the caller's runs the workload. Completions arrive on the client's, which passes them
// on through a channel.
package expected

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"

	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/nbd"
)

const (
	// Sector is the unit of the model.
	Sector = 512
	// none marks a sector without a second write that it may hold.
	none = ^uint32(0)
	// zero is the number of every write of zeros.
	zero = 0
)

// ErrWrong: the data are neither from the last acknowledged write nor from one in flight.
var ErrWrong = errors.New("wrong data")

// Volume is the model of a volume's first sectors.
type Volume struct {
	Depth   int // requests in flight
	MaxSize int // bytes of the largest request
	// Trims: some requests discard or zero a range.
	Trims bool
	// Cuts: the power may fail, and then unflushed writes may be lost.
	Cuts bool
	// Overlaps, unless nil, makes small and large writes overwrite each other, with frequent flushes
	// and FUA writes. These requests may exceed MaxSize.
	Overlaps *Overlaps

	completed atomic.Int64 // requests of Run

	random *rand.Rand
	now    []uint32 // last acknowledged write of each sector
	next   []uint32 // a later write, in flight or cut off; none: there is none
	busy   []bool   // a request in flight touches it
	write  uint32   // number of the last write
	Writes int      // acknowledged
	Bytes  int64    // written and acknowledged

	older    map[int64][]replaced // with Cuts: the writes that each sector may fall back to
	sequence int                  // counts acknowledgements
	durable  int                  // the last acknowledgement that a flush has covered
	recent   []pastWrite          // with Overlaps: the latest writes
}

// New returns a model of a volume's first bytes. They must be zeros.
func New(bytes int64, seed uint64) *Volume {
	v := &Volume{Depth: 16, MaxSize: 256 << 10, Trims: true, random: rand.New(rand.NewPCG(seed, 1))}
	v.now, v.next, v.busy = make([]uint32, bytes/Sector), make([]uint32, bytes/Sector), make([]bool, bytes/Sector)
	for i := range v.next {
		v.next[i] = none
	}
	return v
}

// Clone returns a model of a volume that begins as a copy of this one. No request may be in flight.
// Later writes to the two never have the same contents.
func (v *Volume) Clone(seed uint64) *Volume {
	c := New(int64(len(v.now))*Sector, seed)
	copy(c.now, v.now)
	copy(c.next, v.next)
	c.write = v.write + cloned*uint32(seed)
	return c
}

// cloned is more than the number of writes to one volume.
const cloned = 1 << 24

// fill writes the contents of a sector. Most writes leave the checksum of a block as it was.
func fill(sector []byte, index int64, write uint32) {
	if write == zero {
		clear(sector)
		return
	}
	if write%8 == 7 { // content that repeats across sectors, and that they change back to
		index, write = 0, 7
	}
	x := uint64(index)*0x9e3779b97f4a7c15 ^ uint64(write)
	binary.LittleEndian.PutUint64(sector, uint64(index))
	binary.LittleEndian.PutUint64(sector[8:], uint64(write))
	for i := 16; i < Sector; i += 8 {
		x ^= x << 13
		x ^= x >> 7
		x ^= x << 17
		binary.LittleEndian.PutUint64(sector[i:], x)
	}
	if write%4 != 0 {
		blockdata.Seal(sector)
	}
}

// request is what the model knows of a request in flight.
type request struct {
	first, count int64
	flushes      int  // of a flush: how many writes were acknowledged before it was sent
	fua          bool // The write is durable when it is acknowledged.
}

// Run sends requests until it has sent the given number or stop is closed, and then waits for all
// of them. It returns ErrWrong, or the first error of a request.
func (v *Volume) Run(c *nbd.Client, requests int, stop <-chan struct{}) error {
	completed := make(chan *nbd.Op, v.Depth)
	var first error
	inFlight, sent := 0, 0
	stopped := func() bool {
		select {
		case <-stop:
			return true
		default:
			return false
		}
	}
	for {
		for first == nil && inFlight < v.Depth && sent < requests && !stopped() {
			op := v.draw()
			c.Submit(op, func(op *nbd.Op) { completed <- op })
			inFlight, sent = inFlight+1, sent+1
		}
		if inFlight == 0 {
			return first
		}
		op := <-completed
		inFlight--
		v.completed.Add(1)
		if err := v.finish(op); err != nil && first == nil {
			first = err
		}
	}
}

// Completed returns how many requests have completed. It may be called during Run.
func (v *Volume) Completed() int64 { return v.completed.Load() }

// draw chooses a request that touches no sector in flight.
func (v *Volume) draw() *nbd.Op {
	for {
		count := int64(1 + v.random.IntN(v.MaxSize/Sector))
		if v.random.IntN(2) == 0 {
			count = 8 * (1 + count/8) // as file systems do
		}
		first := v.random.Int64N(int64(len(v.now)))
		if v.random.IntN(2) == 0 {
			first &^= 7
		}
		if len(v.recent) > 0 && v.random.IntN(4) > 0 {
			r := v.overlapping()
			first, count = r.first, r.count
		}
		if count = min(count, int64(len(v.now))-first); v.free(first, count) {
			return v.choose(request{first: first, count: count})
		}
	}
}

func (v *Volume) free(first, count int64) bool {
	for i := first; i < first+count; i++ {
		if v.busy[i] || v.next[i] != none {
			return false
		}
	}
	return true
}

// choose makes the request a read, a write, or one that zeroes.
func (v *Volume) choose(r request) *nbd.Op {
	op := &nbd.Op{Offset: r.first * Sector, Length: uint32(r.count * Sector)}
	switch dice := v.random.IntN(100); {
	case dice < 30:
		op.Command, op.Data = nbd.CmdRead, make([]byte, op.Length)
		v.claim(r, none)
	case dice < 34, dice >= 90 && v.Overlaps != nil:
		*op, r.count, r.flushes = nbd.Op{Command: nbd.CmdFlush}, 0, v.sequence
	case dice < 44 && v.Trims:
		op.Command = nbd.CmdTrim
		if dice < 39 {
			op.Command = nbd.CmdWriteZeroes
		}
		v.claim(r, zero)
	default:
		v.write++
		op.Command, op.Data = nbd.CmdWrite, make([]byte, op.Length)
		for i := range r.count {
			fill(op.Data[i*Sector:(i+1)*Sector], r.first+i, v.write)
		}
		if r.fua = v.Overlaps != nil && dice < 54; r.fua {
			op.Flags = nbd.FlagFUA
		}
		v.claim(r, v.write)
	}
	op.Owner = r
	return op
}

// claim marks the sectors of a request in flight, and the write that they may hold after it.
func (v *Volume) claim(r request, write uint32) {
	for i := r.first; i < r.first+r.count; i++ {
		v.busy[i], v.next[i] = true, write
	}
}

// finish updates the model with a completed request. The sectors of a failed write may hold the old
// or the new contents.
func (v *Volume) finish(op *nbd.Op) error {
	r := op.Owner.(request)
	for i := r.first; i < r.first+r.count; i++ {
		v.busy[i] = false
	}
	if op.Err != nil {
		return op.Err
	}
	switch op.Command {
	case nbd.CmdFlush:
		v.flushed(r.flushes)
		return nil
	case nbd.CmdRead:
		return v.compare(op.Data, r.first)
	}
	v.sequence++
	for i := r.first; i < r.first+r.count; i++ {
		v.replace(i)
		v.now[i], v.next[i] = v.next[i], none
		if r.fua {
			delete(v.older, i)
		}
	}
	if v.Overlaps != nil && op.Command == nbd.CmdWrite {
		v.remember(r)
	}
	v.Writes++
	v.Bytes += r.count * Sector
	return nil
}

// compare checks data that were read from sector first on.
func (v *Volume) compare(data []byte, first int64) error {
	return v.compareWith(data, first, v.allowed)
}

// compareWith checks each sector against the writes that allowed returns for it.
func (v *Volume) compareWith(data []byte, first int64, allowed func(int64) []uint32) error {
	for i := range int64(len(data)) / Sector {
		got, sector := data[i*Sector:(i+1)*Sector], first+i
		if _, ok := which(got, sector, allowed(sector)); !ok {
			return fmt.Errorf("%w in sector %d (byte %d): acknowledged is write %d, cut off %d, allowed %d, found write %d of sector %d, beginning % x",
				ErrWrong, sector, sector*Sector,
				v.now[sector], int32(v.next[sector]), allowed(sector), binary.LittleEndian.Uint64(got[8:]), binary.LittleEndian.Uint64(got), got[:32])
		}
	}
	return nil
}

// allowed returns the writes that a sector may hold.
func (v *Volume) allowed(sector int64) []uint32 {
	if v.next[sector] == none {
		return v.now[sector : sector+1]
	}
	return []uint32{v.now[sector], v.next[sector]}
}

// which returns the write that a sector's contents come from.
func which(got []byte, sector int64, writes []uint32) (write uint32, ok bool) {
	var want [Sector]byte
	for _, write := range writes {
		if fill(want[:], sector, write); string(got) == string(want[:]) {
			return write, true
		}
	}
	return 0, false
}

// verifySize is how much Verify reads with one request.
const verifySize = 1 << 20

// Verify reads everything twice. All sectors must hold an allowed write, and must not change
// between the two. Afterwards the model knows which of the writes that were cut off took effect.
func (v *Volume) Verify(c *nbd.Client) error { return v.verify(c, v.allowed) }

func (v *Volume) verify(c *nbd.Client, allowed func(int64) []uint32) error {
	total := int64(len(v.now)) * Sector
	first, second := make([]byte, verifySize), make([]byte, verifySize)
	for at := int64(0); at < total; at += verifySize {
		n := min(verifySize, total-at)
		for _, data := range [][]byte{first[:n], second[:n]} {
			if err := c.Read(data, at); err != nil {
				return err
			}
			if err := v.compareWith(data, at/Sector, allowed); err != nil {
				return err
			}
		}
		if string(first[:n]) != string(second[:n]) {
			return fmt.Errorf("%w: reading twice at %d gave different bytes", ErrWrong, at)
		}
		v.adopt(first[:n], at/Sector, allowed)
	}
	return nil
}

// adopt records what each sector was found to hold.
func (v *Volume) adopt(data []byte, first int64, allowed func(int64) []uint32) {
	for i := range int64(len(data)) / Sector {
		sector := first + i
		if candidates := allowed(sector); len(candidates) > 1 {
			v.now[sector], _ = which(data[i*Sector:(i+1)*Sector], sector, candidates)
		}
		v.next[sector] = none
	}
}
