package vhost

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// regionSize is the size of a region's description in a message.
const regionSize = 32

var errAddress = errors.New("address is outside of guest memory")

// region is a contiguous part of guest memory.
type region struct {
	mapping
	guest, user uint64 // its address in the guest and in the hypervisor
}

// memory is the guest's memory.
type memory struct {
	regions   []region // the current ones, and then the removed ones that are still mapped (slots.go)
	current   int
	removedAt time.Time // of the last removal
	replaced  bool      // a region was added since then
}

// add maps the region that a message describes: guest address, size, user address and file offset.
func (m *memory) add(description []byte, fd int) (err error) {
	r := region{guest: le.Uint64(description), user: le.Uint64(description[16:])}
	size := le.Uint64(description[8:])
	if size > maxMemory || max(r.guest, r.user) > math.MaxUint64-size {
		return fmt.Errorf("%w: a region of %d bytes at %#x", errProtocol, size, r.guest)
	}
	if m.current == maxSlots {
		return fmt.Errorf("%w: guest memory exceeds the limit of %d regions", errProtocol, maxSlots)
	}
	if m.size()+size > maxMemory {
		return fmt.Errorf("guest memory exceeds the limit of %d TiB", maxMemory>>40)
	}
	if r.mapping, err = mapFile(fd, le.Uint64(description[24:]), size); err == nil {
		m.regions = slices.Insert(m.regions, m.current, r)
		m.current, m.replaced = m.current+1, true
	}
	return err
}

func (m *memory) size() (n uint64) {
	for i := range m.current {
		n += uint64(len(m.regions[i].data))
	}
	return n
}

func (m *memory) clear() {
	m.current = 0
	m.unmapRemoved()
}

// at returns up to n bytes at a guest address. It returns fewer at the end of a region, and none if
// no region has the address.
func (m *memory) at(address, n uint64) []byte {
	for i := range m.regions {
		r := &m.regions[i]
		if offset := address - r.guest; offset < uint64(len(r.data)) {
			return r.data[offset:][:min(n, uint64(len(r.data))-offset)]
		}
	}
	return nil
}

// atUser returns n bytes at an address of the hypervisor, or nil unless one region has them all.
func (m *memory) atUser(address, n uint64) []byte {
	for i := range m.regions {
		r := &m.regions[i]
		if offset := address - r.user; offset < uint64(len(r.data)) && n <= uint64(len(r.data))-offset {
			return r.data[offset:][:n]
		}
	}
	return nil
}

// contains reports whether a whole range is guest memory.
func (m *memory) contains(address, n uint64) bool {
	for n > 0 {
		part := uint64(len(m.at(address, n)))
		if part == 0 {
			return false
		}
		address, n = address+part, n-part
	}
	return true
}

// read fills p from a guest address.
func (m *memory) read(p []byte, address uint64) error {
	for len(p) > 0 {
		n := copy(p, m.at(address, uint64(len(p))))
		if n == 0 {
			return errAddress
		}
		p, address = p[n:], address+uint64(n)
	}
	return nil
}

// write copies p to a guest address.
func (m *memory) write(p []byte, address uint64) error {
	for len(p) > 0 {
		n := copy(m.at(address, uint64(len(p))), p)
		if n == 0 {
			return errAddress
		}
		p, address = p[n:], address+uint64(n)
	}
	return nil
}
