package vhost

import (
	"fmt"
	"slices"
	"time"
)

// With memory slots (CONFIGURE_MEM_SLOTS), the hypervisor adds and removes single regions instead
// of sending a table of up to maxRegions.

const (
	// slotPadding precedes the region in a message about a slot.
	slotPadding = 8
	// removalGrace is how long a removed region stays mapped. To split or merge regions, QEMU removes
	// them and then adds their successors, while the queues run. No message marks the end of that.
	removalGrace = 30 * time.Second
)

// protocolOffer returns the features of the protocol. QEMU never sends a slot again after a silent
// reconnection (control.go), and its handshake does not show whether it has that defect. So it gets
// slots only if the export says so. libblkio requires them, and unlike QEMU begins with setOwner.
func (s *session) protocolOffer() uint64 {
	if s.socket.export.MemorySlots || s.ownerFirst {
		return offeredProtocol | protocolSlots
	}
	return offeredProtocol
}

// changeSlot adds or removes a region. The caller is within change.
func (s *session) changeSlot(m *message) error {
	defer s.locateRings()
	if m.kind == removeMemRegion {
		return s.memory.remove(m.payload[slotPadding:])
	}
	fd, err := m.file()
	if err != nil {
		return err
	}
	return s.memory.add(m.payload[slotPadding:], fd)
}

// expireSlots unmaps the removed regions after removalGrace. The caller is within change.
func (s *session) expireSlots() {
	if m := &s.memory; len(m.regions) > m.current && time.Since(m.removedAt) >= removalGrace {
		m.unmapRemoved()
		s.locateRings()
	}
}

// remove removes the region that a message describes, but leaves it mapped.
func (m *memory) remove(description []byte) error {
	guest, size, user := le.Uint64(description), le.Uint64(description[8:]), le.Uint64(description[16:])
	i := slices.IndexFunc(m.regions[:m.current], func(r region) bool { return r.guest == guest && r.user == user && uint64(len(r.data)) == size })
	if i < 0 {
		return fmt.Errorf("%w: there is no region of %d bytes at %#x to remove", errProtocol, size, guest)
	}
	if m.replaced { // the previous change is complete
		m.unmapRemoved()
	}
	m.current, m.removedAt, m.replaced = m.current-1, time.Now(), false
	m.regions[i], m.regions[m.current] = m.regions[m.current], m.regions[i]
	return nil
}

func (m *memory) unmapRemoved() {
	for i := m.current; i < len(m.regions); i++ {
		m.regions[i].unmap()
	}
	m.regions = m.regions[:m.current]
}
