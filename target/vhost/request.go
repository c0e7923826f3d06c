package vhost

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"pstorage/blockstore/block"
)

// A request of virtio-blk:
//
//	readable  4 type  4 reserved  8 sector, then the data of a write, or a range
//	writable  the data of a read or the serial number, then 1 status
//	range     8 sector  4 sectors  4 flags
const (
	requestHeaderSize = 16
	rangeSize         = 16
	serialSize        = 20

	typeRead        = 0
	typeWrite       = 1
	typeFlush       = 4
	typeSerial      = 8
	typeDiscard     = 11
	typeWriteZeroes = 13

	rangeUnmap = 1

	statusOK          = 0
	statusError       = 1
	statusUnsupported = 2
)

var errUnsupported = errors.New("request is not supported")

// request is a request of the guest, from the available ring to the used ring.
type request struct {
	block.Request
	chain
	ticket
	serial  bool    // it asks for the serial number
	buffer  *[]byte // contains Data
	cost    int64   // taken from the budget
	started time.Time

	// A transfer of more than maxTransfer is executed in parts. The last part comes first, so that a
	// write beyond the end of the disk changes nothing. These are the bytes around the current part.
	before, after int64
}

var requests = sync.Pool{New: func() any { return new(request) }}

func (r *request) free() {
	if r.buffer != nil {
		putBuffer(r.buffer)
	}
	*r = request{chain: r.chain} // keeps the memory of the lists
	requests.Put(r)
}

// parse fills in the operation and its range from the chain. An error is the request's result.
func (r *request) parse(m *memory) error {
	var header [requestHeaderSize]byte
	if r.stray {
		return fmt.Errorf("%w: %w", block.ErrInvalid, errAddress)
	}
	if r.readable.bytes < requestHeaderSize {
		return fmt.Errorf("%w: a header of %d bytes", block.ErrInvalid, r.readable.bytes)
	}
	if err := r.readable.read(m, header[:], 0); err != nil {
		return err
	}
	sector, payload := le.Uint64(header[8:]), r.readable.bytes-requestHeaderSize
	switch kind := le.Uint32(header[:]); kind {
	case typeRead:
		return r.parseTransfer(block.Read, sector, r.writable.bytes, payload)
	case typeWrite:
		return r.parseTransfer(block.Write, sector, payload, r.writable.bytes)
	case typeFlush:
		r.Op = block.Flush
	case typeSerial:
		// A read of no bytes waits until the volume is open, and its serial number is known.
		r.Op, r.serial = block.Read, true
	case typeDiscard:
		return r.parseRange(m, block.Discard)
	case typeWriteZeroes:
		return r.parseRange(m, block.WriteZeroes)
	default:
		return fmt.Errorf("%w: type %d", errUnsupported, kind)
	}
	return nil
}

// parseTransfer parses a read or a write. opposite is the amount of data in the other direction.
func (r *request) parseTransfer(op block.Op, sector, length, opposite uint64) error {
	if r.Op = op; opposite != 0 || length >= maxRequest || length%block.SectorSize != 0 {
		return fmt.Errorf("%w: %d bytes of data, and %d in the opposite direction", block.ErrInvalid, length, opposite)
	}
	err := r.setRange(sector, length)
	if r.Length > maxTransfer {
		r.before = r.Length - maxTransfer
		r.Offset, r.Length = r.Offset+r.before, maxTransfer
	}
	return err
}

// advance finishes a part that has succeeded, and prepares the next one.
func (r *request) advance(m *memory, log *dirtyLog) error {
	if err := r.store(m, log); err != nil {
		return err
	}
	n := min(r.before, maxTransfer)
	r.before, r.after = r.before-n, r.after+r.Length
	r.Offset, r.Length, r.State = r.Offset-n, n, nil
	return r.load(m)
}

func (r *request) parseRange(m *memory, op block.Op) error {
	var b [rangeSize]byte
	if r.Op = op; r.readable.bytes != requestHeaderSize+rangeSize {
		return fmt.Errorf("%w: %d bytes instead of one range", errUnsupported, r.readable.bytes-requestHeaderSize)
	}
	if err := r.readable.read(m, b[:], requestHeaderSize); err != nil {
		return err
	}
	length, flags := uint64(le.Uint32(b[8:]))*block.SectorSize, le.Uint32(b[12:])
	switch {
	case flags&^rangeUnmap != 0, op == block.Discard && flags != 0:
		return fmt.Errorf("%w: flags %#x", errUnsupported, flags)
	case length > maxRange:
		return fmt.Errorf("%w: a range of %d bytes exceeds the limit of %d", block.ErrInvalid, length, maxRange)
	case op == block.WriteZeroes && flags == 0:
		r.Flags = block.NoUnmap
	}
	return r.setRange(le.Uint64(b[:]), length)
}

// setRange rejects only ranges that overflow. The device compares the others with its size.
func (r *request) setRange(sector, length uint64) error {
	if sector > (math.MaxInt64-length)/block.SectorSize {
		return block.ErrRange
	}
	r.Offset, r.Length = int64(sector*block.SectorSize), int64(length)
	return nil
}

// dataSize returns the size of the data that a parsed request transfers.
func (r *request) dataSize() int64 {
	if r.Op == block.Read || r.Op == block.Write {
		return r.Length
	}
	return 0
}

// footprint returns roughly how much memory a parsed request needs while it is in flight.
func (r *request) footprint() int64 {
	return bufferSize(r.dataSize()) + descriptorSize*int64(cap(r.readable.list)+cap(r.writable.list))
}

// load gives a valid request its private buffer, and copies the data of a write into it.
func (r *request) load(m *memory) error {
	size := r.dataSize()
	if size == 0 {
		return nil
	}
	if r.buffer == nil {
		r.buffer = getBuffer(size)
	}
	r.Data = (*r.buffer)[:size:size]
	if r.Op == block.Write {
		return r.readable.read(m, r.Data, requestHeaderSize+uint64(r.before))
	}
	return nil
}

// store copies the data of a read to the guest.
func (r *request) store(m *memory, log *dirtyLog) error {
	if r.Op != block.Read {
		return nil
	}
	return r.writable.write(m, log, r.Data, uint64(r.before))
}

// answer writes the data and the status to the guest, and returns how many bytes it has written.
func (r *request) answer(m *memory, log *dirtyLog) uint32 {
	var written int64
	if r.Err == nil && r.Op == block.Read {
		written, r.Err = int64(len(r.Data))+r.after, r.store(m, log)
	}
	status := [1]byte{statusOK}
	if errors.Is(r.Err, errUnsupported) {
		status[0] = statusUnsupported
	} else if r.Err != nil {
		status[0] = statusError
	}
	_ = m.write(status[:], r.status) // the guest may have unplugged this memory
	log.mark(r.status, 1)
	return uint32(written) + 1
}
