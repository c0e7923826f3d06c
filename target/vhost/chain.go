package vhost

import "errors"

// Flags of a descriptor.
const (
	descriptorNext     = 1
	descriptorWrite    = 2
	descriptorIndirect = 4
)

// Reasons why a chain cannot be answered.
var (
	errIndex    = errors.New("descriptor index is out of range")
	errTooLong  = errors.New("descriptor chain has a loop or is too long")
	errIndirect = errors.New("invalid indirect descriptor")
	errOrder    = errors.New("readable descriptor follows a writable one")
	errNoStatus = errors.New("request has no status byte in guest memory")
)

// segment is a range of guest addresses.
type segment struct{ address, length uint64 }

// segments is a list of ranges that form one sequence of bytes.
type segments struct {
	list  []segment
	bytes uint64
}

func (s *segments) reset() { s.list, s.bytes = s.list[:0], 0 }

func (s *segments) add(address, length uint64) {
	if length > 0 {
		s.list, s.bytes = append(s.list, segment{address, length}), s.bytes+length
	}
}

// read fills p, beginning skip bytes into the sequence. The sequence must be long enough.
func (s *segments) read(m *memory, p []byte, skip uint64) error {
	for _, part := range s.list {
		if len(p) == 0 {
			break
		}
		if skip >= part.length {
			skip -= part.length
			continue
		}
		n := min(part.length-skip, uint64(len(p)))
		if err := m.read(p[:n], part.address+skip); err != nil {
			return err
		}
		p, skip = p[n:], 0
	}
	return nil
}

// write copies p to the sequence, beginning skip bytes into it, and logs the pages.
func (s *segments) write(m *memory, log *dirtyLog, p []byte, skip uint64) error {
	for _, part := range s.list {
		if skip >= part.length {
			skip -= part.length
			continue
		}
		n := min(part.length-skip, uint64(len(p)))
		err := m.write(p[:n], part.address+skip)
		log.mark(part.address+skip, n)
		if err != nil {
			return err
		}
		p, skip = p[n:], 0
	}
	return nil
}

// chain is a private copy of the descriptors of one request.
type chain struct {
	readable, writable segments
	status             uint64 // address of the last writable byte, which writable excludes
	stray              bool   // some of its data is outside of guest memory
}

// descriptor is a private copy of a descriptor.
type descriptor [descriptorSize]byte

func (d *descriptor) address() uint64      { return le.Uint64(d[:]) }
func (d *descriptor) length() uint64       { return uint64(le.Uint32(d[8:])) }
func (d *descriptor) has(flag uint16) bool { return le.Uint16(d[12:])&flag != 0 }
func (d *descriptor) next() uint64         { return uint64(le.Uint16(d[14:])) }

// walk reads the chain that begins at an entry of a ring's descriptor table.
func (c *chain) walk(m *memory, table []byte, head uint16) error {
	c.readable.reset()
	c.writable.reset()
	c.stray = false
	var d descriptor
	var indirect segment // the indirect table, once the chain has entered it
	index, entries := uint64(head), uint64(len(table)/descriptorSize)
	for range max(maxDescriptors, entries) + 1 { // the additional one refers to the indirect table
		if index >= entries {
			return errIndex
		}
		if indirect.length == 0 {
			d = descriptor(table[index*descriptorSize:])
		} else if m.read(d[:], indirect.address+index*descriptorSize) != nil {
			return errIndirect
		}
		if d.has(descriptorIndirect) {
			nested, wholeEntries := indirect.length != 0, d.length() > 0 && d.length()%descriptorSize == 0
			if nested || !wholeEntries || d.has(descriptorNext) {
				return errIndirect
			}
			indirect, index, entries = segment{d.address(), d.length()}, 0, d.length()/descriptorSize
			continue
		}
		if err := c.add(m, &d); err != nil {
			return err
		}
		if !d.has(descriptorNext) {
			return c.splitStatus(m)
		}
		index = d.next()
	}
	return errTooLong
}

func (c *chain) add(m *memory, d *descriptor) error {
	switch {
	case d.has(descriptorWrite):
		c.writable.add(d.address(), d.length())
	case c.writable.bytes > 0:
		return errOrder
	default:
		c.readable.add(d.address(), d.length())
	}
	c.stray = c.stray || !m.contains(d.address(), d.length())
	return nil
}

// splitStatus takes the status byte off the writable segments.
func (c *chain) splitStatus(m *memory) error {
	if c.writable.bytes == 0 {
		return errNoStatus
	}
	last := &c.writable.list[len(c.writable.list)-1]
	last.length--
	c.writable.bytes--
	if c.status = last.address + last.length; !m.contains(c.status, 1) {
		return errNoStatus
	}
	return nil
}
