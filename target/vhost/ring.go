package vhost

import (
	"errors"
	"unsafe"
)

// Layout of a split virtqueue with n entries:
//
//	descriptors  n * (8 address  4 length  2 flags  2 next)
//	available    2 flags  2 index  n * (2 head)            2 used event
//	used         2 flags  2 index  n * (4 head  4 length)  2 available event
const (
	descriptorSize = 16
	ringIndex      = 2
	ringEntries    = 4
	usedEntrySize  = 8

	availableNoInterrupt = 1
)

var errRingAddress = errors.New("the ring is misaligned or outside of guest memory")

// ringAddresses says where a virtqueue is.
type ringAddresses struct {
	descriptors, used, available uint64 // in the hypervisor
	usedInGuest                  uint64 // for the dirty log; valid if logged
	logged                       bool
}

// ring is a split virtqueue in guest memory. Its size is a power of two.
type ring struct {
	ringAddresses
	size uint16
	log  *dirtyLog

	table, availableRing, usedRing []byte // nil: not mapped
}

// locate finds the ring in guest memory. It is called whenever either changes.
func (r *ring) locate(m *memory) {
	n := uint64(r.size)
	r.table = m.atUser(r.descriptors, n*descriptorSize)
	r.availableRing = m.atUser(r.available, ringEntries+2*n+2)
	r.usedRing = m.atUser(r.used, ringEntries+usedEntrySize*n+2)
	if n == 0 || !aligned(r.availableRing, 2) || !aligned(r.usedRing, 4) {
		r.table = nil
	}
}

func aligned(b []byte, to uintptr) bool { return b != nil && uintptr(unsafe.Pointer(&b[0]))%to == 0 }

func (r *ring) mapped() bool { return r.table != nil }

func (r *ring) slot(index uint16) int { return int(index & (r.size - 1)) }

func (r *ring) availableIndex() uint16 { return load16(&r.availableRing[ringIndex]) }

func (r *ring) availableHead(index uint16) uint16 {
	return load16(&r.availableRing[ringEntries+2*r.slot(index)])
}

func (r *ring) usedIndex() uint16 { return load16(&r.usedRing[ringIndex]) }

func (r *ring) usedHead(index uint16) uint32 {
	return le.Uint32(r.usedRing[ringEntries+usedEntrySize*r.slot(index):])
}

// putUsed fills an entry of the used ring. The guest sees it after setUsedIndex.
func (r *ring) putUsed(index, head uint16, written uint32) {
	at := ringEntries + usedEntrySize*r.slot(index)
	le.PutUint32(r.usedRing[at:], uint32(head))
	le.PutUint32(r.usedRing[at+4:], written)
	r.markUsed(at, usedEntrySize)
}

func (r *ring) setUsedIndex(index uint16) { r.storeUsed(ringIndex, index) }

// requestKick asks the guest for a kick when it fills the available entry with this index.
func (r *ring) requestKick(index uint16) { r.storeUsed(len(r.usedRing)-2, index) }

func (r *ring) storeUsed(at int, v uint16) {
	store16(&r.usedRing[at], v)
	r.markUsed(at, 2)
}

func (r *ring) markUsed(at, n int) {
	if r.logged {
		r.log.mark(r.usedInGuest+uint64(at), uint64(n))
	}
}

// wantsInterrupt reports whether the guest asks for an interrupt now that the used index has moved.
func (r *ring) wantsInterrupt(from, to uint16, eventIndex bool) bool {
	if !eventIndex {
		return load16(&r.availableRing[0])&availableNoInterrupt == 0
	}
	event := load16(&r.availableRing[len(r.availableRing)-2])
	return event-from < to-from
}
