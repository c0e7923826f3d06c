package nbd

import (
	"encoding/binary"
	"math"

	"pstorage/blockstore/block"
)

// header is the decoded header of a request.
type header struct {
	magic   uint32
	flags   uint16
	cmd     uint16
	cookie  uint64
	offset  uint64
	length  uint64 // of the range
	payload uint64 // number of bytes that follow
}

// parse decodes the first requestSize bytes of b.
func (h *header) parse(b []byte) {
	_ = b[requestSize-1]
	h.begin(b)
	h.length, h.payload = uint64(binary.BigEndian.Uint32(b[24:])), 0
	if h.cmd == cmdWrite {
		h.payload = h.length
	}
}

// parseExtended decodes the first extendedSize bytes of b. A flag in them says whether a payload
// follows. A write always has one: QEMU omits the flag, although the standard requires it.
func (h *header) parseExtended(b []byte) {
	_ = b[extendedSize-1]
	h.begin(b)
	h.length, h.payload = binary.BigEndian.Uint64(b[24:]), 0
	if h.flags&cmdFlagPayload != 0 || h.cmd == cmdWrite {
		h.payload = h.length
	}
}

// begin decodes the fields that both formats share.
func (h *header) begin(b []byte) {
	_ = b[23]
	h.magic = binary.BigEndian.Uint32(b)
	h.flags = binary.BigEndian.Uint16(b[4:])
	h.cmd = binary.BigEndian.Uint16(b[6:])
	h.cookie = binary.BigEndian.Uint64(b[8:])
	h.offset = binary.BigEndian.Uint64(b[16:])
}

// parseFilter decodes the payload of a BLOCK_STATUS: the length of its range, and the contexts that
// it asks for, out of contexts.
func (h *header) parseFilter(b []byte, contexts int) (asked contextSet, ok bool) {
	h.length = binary.BigEndian.Uint64(b)
	for b = b[filterSize:]; len(b) >= 4; b = b[4:] {
		id := binary.BigEndian.Uint32(b)
		if id == 0 || id > uint32(contexts) || asked.has(int(id-1)) {
			return 0, false
		}
		asked |= 1 << (id - 1)
	}
	return asked, true
}

// request is a command, from its parsing until its reply is queued. A connection reuses its
// requests.
type request struct {
	block.Request
	header
	space    *buffer    // buffer of the reply: header and, for a read, data
	from, to int        // position of the reply in it
	source   *buffer    // buffer that holds the data of a write
	asked    contextSet // contexts that a BLOCK_STATUS asks for
	started  int64      // when it was read, in nanoseconds of the server's clock; never: it is completed
}

// never is the start time of a completed request.
const never = math.MaxInt64

// operation fills in the device's request from the header.
func (r *request) operation() {
	r.Offset, r.Length = int64(r.offset), int64(r.length)
	r.Op, r.Flags, r.Data, r.Err, r.State = 0, 0, nil, nil, nil
	if r.flags&cmdFlagFUA != 0 {
		r.Flags = block.FUA
	}
	switch r.cmd {
	case cmdRead:
		r.Op, r.Flags = block.Read, 0
	case cmdWrite:
		r.Op = block.Write
	case cmdFlush:
		r.Op, r.Flags = block.Flush, 0
	case cmdTrim:
		r.Op = block.Discard
	case cmdWriteZeroes:
		r.Op = block.WriteZeroes
		if r.flags&cmdFlagNoHole != 0 {
			r.Flags |= block.NoUnmap
		}
	}
}
