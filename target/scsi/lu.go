package scsi

import (
	"context"
	"math/bits"
	"sync"
	"sync/atomic"

	"pstorage/blockstore/block"
)

// Options of a logical unit.
type Options struct {
	// ReadOnly refuses every command that writes.
	ReadOnly bool
	// Removable makes the medium removable, so that initiators can eject it. Only for tests:
	// hypervisors take such a disk for a floppy.
	Removable bool
	// BlockSize is the size of a logical block: 512 (also if 0) or 4096 bytes.
	BlockSize int
	// PhysicalBlock is the size that initiators are told to align to: 4096 bytes, or 0 for BlockSize.
	// The store has a checksum for every 4096 bytes in any case, but some hypervisors refuse a disk
	// that reports 4096.
	PhysicalBlock int
	// Reservations saves persistent reservations; nil: they live as long as the LU.
	Reservations Reservations
	// MayReserve reports whether a new reservation or registration could be enforced on all
	// initiators; nil: always. It must not block.
	MayReserve func() bool
	// Host keeps the LU open while it works in the background; nil: the LU is never closed before that
	// work has ended.
	Host Host
	// Peers finds the logical units that EXTENDED COPY may copy from and to; nil: the LU itself
	// only.
	Peers Peers
	// Owner, if set, makes the LU a standby for a volume on another host. Its device gets no requests.
	Owner Owner
}

// flags of an LU, which commands read without a lock.
const (
	descriptorSense uint32 = 1 << iota // D_SENSE of the control mode page
	softProtect                        // SWP of the control mode page
	readOnly
	removable
	ejected
	sanitizing
	sanitizeFailed
	reserved // there is a reservation of some kind: ask the table
)

// LU is a logical unit: a volume as a thin disk, with the state that its initiators share.
type LU struct {
	dev        block.Device
	id         [16]byte
	blockSize  int
	shift      uint // of blockSize
	exponent   byte // logical blocks per physical block, as a power of two
	peers      Peers
	owner      Owner
	mayReserve func() bool
	flags      atomic.Uint32
	size       atomic.Int64 // as last reported to initiators
	host       Host
	sanitizer  sanitizer
	writeCount writeCount

	continuing taskQueue // tasks whose next request is to be submitted
	blocking   taskQueue // tasks whose execution may block
	ctx        context.Context
	cancel     context.CancelFunc
	unwatch    func() // ends the device's reports of losses and space
	unobserve  func() // ends those of other front ends
	thin       bool   // the device reports its space

	mu          sync.Mutex
	nexuses     map[*Nexus]struct{}
	copyWriters map[*copying]struct{} // EXTENDED COPY commands that write to the LU
	holder      *Nexus                // of the RESERVE(6) reservation
	pr          reservations
	spaceState  spaceState
}

// NewLU makes a logical unit of an open device. It leaves closing the device to the caller.
func NewLU(dev block.Device, info block.VolumeInfo, o Options) *LU {
	u := &LU{dev: dev, id: info.ID, blockSize: block.SectorSize, peers: o.Peers, nexuses: map[*Nexus]struct{}{}, copyWriters: map[*copying]struct{}{}}
	if o.BlockSize != 0 {
		u.blockSize = o.BlockSize
	}
	u.shift = uint(bits.TrailingZeros(uint(u.blockSize)))
	u.exponent = byte(bits.TrailingZeros(uint(max(o.PhysicalBlock, u.blockSize)))) - byte(u.shift)
	u.ctx, u.cancel = context.WithCancel(context.Background())
	u.size.Store(dev.Size())
	u.writeCount.drained = make(chan struct{}, 1)
	u.continuing.f = u.submitNext
	u.blocking.f = func(t *Task) { t.execute(u.ctx) }
	u.set(readOnly, o.ReadOnly || info.ReadOnly)
	u.set(removable, o.Removable)
	if info.ReadOnly { // a snapshot has no lease to save reservations under: they last as long as the LU
		o.Reservations = nil
	}
	u.mayReserve, u.owner = o.MayReserve, o.Owner
	u.unobserve = u.loadReservations(o.Reservations)
	if u.host = o.Host; u.host == nil {
		u.host = noHost{}
	}
	u.initSanitizer()
	u.spaceState.standard.enabled = true
	u.spaceState.now = u.spaceState.standard
	u.watch()
	return u
}

// watch subscribes to the device's reports of lost writes and of its space. After a loss,
// initiators get the unit attention of a disk whose volatile cache has lost its power.
func (u *LU) watch() {
	losses := block.OnLoss(u.dev, func() {
		u.sanitizer.lost.Store(true)
		u.attention(ascPowerOn, nil)
	})
	space, thin := block.OnSpace(u.dev, u.updateSpace)
	u.thin = thin
	u.unwatch = func() {
		losses()
		space()
	}
}

// Err returns why the LU's reservations could not be loaded. Such an LU is unusable; its owner can
// make another one later.
func (u *LU) Err() error { return u.pr.broken }

// Close ends the LU's background work and waits for that. There must be no unfinished task.
func (u *LU) Close() {
	u.unwatch()
	u.unobserve()
	u.cancel()
	u.sanitizer.working.Wait()
}

// Submit hands requests of started tasks to the device.
func (u *LU) Submit(batch []*block.Request) { u.dev.Submit(batch) }

func (u *LU) submitNext(t *Task) {
	batch := [1]*block.Request{&t.Req}
	if t.peer != nil {
		u = t.peer
	}
	u.dev.Submit(batch[:])
}

func (u *LU) has(f uint32) bool { return u.flags.Load()&f != 0 }

func (u *LU) set(f uint32, on bool) {
	if on {
		u.flags.Or(f)
	} else {
		u.flags.And(^f)
	}
}

// inBlocks and inBytes convert lengths. A partial block at the end of a device is not used.
func (u *LU) inBlocks(bytes int64) uint64 { return uint64(bytes) >> u.shift }
func (u *LU) inBytes(blocks uint64) int64 { return int64(blocks) << u.shift }

// capacity returns the number of logical blocks. If it has changed, every initiator gets a unit
// attention.
func (u *LU) capacity() uint64 {
	size := u.dev.Size()
	if last := u.size.Load(); last != size && u.size.CompareAndSwap(last, size) {
		u.attention(ascCapacityChanged, nil)
	}
	return u.inBlocks(size)
}

// reportedCapacity returns the capacity that initiators were told last.
func (u *LU) reportedCapacity() uint64 { return u.inBlocks(u.size.Load()) }

// attention establishes a unit attention for every nexus but one.
func (u *LU) attention(c code, except *Nexus) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.attentionLocked(c, except)
}

func (u *LU) attentionLocked(c code, except *Nexus) {
	for n := range u.nexuses {
		if n != except {
			n.attention(c)
		}
	}
}

// Reset is the logical unit reset, after all tasks have ended: shared state returns to its
// defaults, and every initiator gets a unit attention. Persistent reservations stay.
func (u *LU) Reset() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.set(descriptorSense|softProtect, false)
	u.holder = nil
	u.set(reserved, u.pr.active())
	for n := range u.nexuses {
		n.prevent = false
		n.attention(ascReset)
	}
	u.setThreshold(u.spaceState.standard)
}

// Cleared tells the initiators that another one, by, has cleared their commands.
func (u *LU) Cleared(by *Nexus) { u.attention(ascCommandsCleared, by) }

// taskQueue runs f over tasks one after another, on a goroutine that exists only while there are
// any.
type taskQueue struct {
	f       func(*Task)
	mu      sync.Mutex
	queue   []*Task
	running bool
}

// add never blocks.
func (s *taskQueue) add(t *Task) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = append(s.queue, t)
	if !s.running {
		s.running = true
		go s.run()
	}
}

func (s *taskQueue) run() {
	for {
		s.mu.Lock()
		if len(s.queue) == 0 {
			s.running = false
			s.mu.Unlock()
			return
		}
		t := s.queue[0]
		s.queue = s.queue[1:]
		s.mu.Unlock()
		s.f(t)
	}
}
