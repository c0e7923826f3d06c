package nvme

import (
	"encoding/binary"
	"errors"
	"fmt"

	"pstorage/target/internal/netio"
)

var le = binary.LittleEndian

// Types of PDUs.
const (
	pduICReq    = 0x00
	pduICResp   = 0x01
	pduH2CTerm  = 0x02
	pduC2HTerm  = 0x03
	pduCommand  = 0x04
	pduResponse = 0x05
	pduH2CData  = 0x06
	pduC2HData  = 0x07
	pduR2T      = 0x09
)

// Flags of PDUs. The first two are also those of the digests in an ICReq.
const (
	flagHeaderDigest = 1 << iota
	flagDataDigest
	flagLast
	flagSuccess
)

const (
	commonHeader  = 8
	shortHeader   = 24 // of all PDUs but ICReq, ICResp and commands
	commandHeader = commonHeader + len(entry{})
	initHeader    = 128

	maxInCapsule = 16 << 10
	// transferShift gives the longest transfer of a command as a power of two, in pages of 4 KiB.
	transferShift = 8
	maxTransfer   = 4096 << transferShift
	// maxH2CData covers a whole R2T, which Linux before 5.17 answers with one PDU whatever the limit.
	maxH2CData = maxTransfer
)

// Fatal error statuses of the transport.
const (
	fatalField     = 1
	fatalSequence  = 2
	fatalDigest    = 3
	fatalRange     = 4
	fatalLimit     = 5
	fatalParameter = 6
)

// fatalError ends a connection with a C2HTermReq.
type fatalError struct {
	status uint16
	field  uint32 // the offset of the wrong field, if the status has one
	reason string
}

func (e *fatalError) Error() string { return e.reason }

func fatalf(status uint16, field uint32, format string, args ...any) error {
	return &fatalError{status, field, fmt.Sprintf(format, args...)}
}

// termination returns the PDU that reports the error. It quotes the beginning of the faulty one.
func (e *fatalError) termination(faulty []byte) []byte {
	b := append(make([]byte, shortHeader), faulty[:min(len(faulty), shortHeader)]...)
	b[0], b[2] = pduC2HTerm, shortHeader
	le.PutUint32(b[4:], uint32(len(b)))
	le.PutUint16(b[8:], e.status)
	le.PutUint32(b[10:], e.field)
	return b
}

var errTerminated = errors.New("the host reported a fatal transport error")

// pdu is a PDU from a host. Its slices are a part of the receive buffer.
type pdu struct {
	header, data []byte
	damaged      bool // the data does not match its digest
	following    int  // bytes of data of an H2CData, which may not fit into the receive buffer
}

// format is what host and controller have agreed on. The zero value applies to the ICReq.
type format struct {
	headerDigest, dataDigest int // their sizes
	alignment                int // of the data in PDUs to the host
}

func (f format) flags() byte {
	return byte(f.headerDigest/netio.DigestSize*flagHeaderDigest | f.dataDigest/netio.DigestSize*flagDataDigest)
}

// parse returns the first PDU and its size, which is 0 while it is incomplete. An H2CData ends
// before its data.
func (f format) parse(b []byte) (p pdu, size int, err error) {
	if len(b) < commonHeader {
		return p, 0, nil
	}
	length, maxData, err := limitsOf(b[0])
	switch {
	case err != nil:
		return p, 0, err
	case int(b[2]) != length:
		return p, 0, fatalf(fatalField, 2, "PDU of type %d has a header of %d bytes", b[0], b[2])
	case (b[1]^f.flags())&flagHeaderDigest != 0:
		return p, 0, fatalf(fatalField, 1, "the PDU's header digest differs from the agreement")
	case len(b) < length+f.headerDigest:
		return p, 0, nil
	case f.headerDigest > 0 && !netio.DigestMatches(b[length:], b[:length]):
		return p, 0, fatalf(fatalDigest, le.Uint32(b[length:]), "header digest mismatch")
	}
	p.header = b[:length]
	total, start := int64(le.Uint32(b[4:])), int64(b[3])
	switch end := total - int64(f.dataDigest); {
	case total == int64(length+f.headerDigest):
		return p, int(total), nil
	case start < int64(length+f.headerDigest) || start >= end:
		return p, 0, fatalf(fatalField, 3, "PDU of %d bytes has its data at offset %d", total, start)
	case end-start > int64(maxData):
		return p, 0, fatalf(fatalLimit, 0, "PDU has %d bytes of data, but the limit is %d", end-start, maxData)
	case (b[1]^f.flags())&flagDataDigest != 0:
		return p, 0, fatalf(fatalField, 1, "the PDU's data digest differs from the agreement")
	case b[0] == pduH2CData && int64(len(b)) >= start:
		p.following = int(end - start)
		return p, int(start), nil
	case int64(len(b)) < total:
		return p, 0, nil
	default:
		p.data = b[start:end]
		p.damaged = f.dataDigest > 0 && !netio.DigestMatches(b[end:], p.data)
		return p, int(total), nil
	}
}

// limitsOf returns the length of a PDU's header, and the most data that may follow it.
func limitsOf(kind byte) (header, data int, err error) {
	switch kind {
	case pduICReq:
		return initHeader, 0, nil
	case pduCommand:
		return commandHeader, maxInCapsule, nil
	case pduH2CData:
		return shortHeader, maxH2CData, nil
	case pduH2CTerm:
		return 0, 0, errTerminated
	}
	return 0, 0, fatalf(fatalField, 0, "unknown PDU type %#x", kind)
}

// negotiate answers an ICReq. It accepts the digests that the host asks for.
func negotiate(request []byte) (f format, response []byte, err error) {
	const maxAlignment = 31
	if version := le.Uint16(request[8:]); version != 0 {
		return f, nil, fatalf(fatalParameter, 8, "unsupported PDU format %d", version)
	}
	if request[10] > maxAlignment {
		return f, nil, fatalf(fatalField, 10, "invalid data alignment %d", request[10])
	}
	f = format{int(request[11]&1) * netio.DigestSize, int(request[11]>>1&1) * netio.DigestSize, 4 * (int(request[10]) + 1)}
	response = make([]byte, initHeader)
	response[0], response[2], response[4], response[11] = pduICResp, initHeader, initHeader, f.flags()
	le.PutUint32(response[12:], maxH2CData)
	return f, response, nil
}

// short is the part of a short header that follows the common one.
type short [shortHeader - commonHeader]byte

// transferFields returns those of an R2T or a C2HData that covers all data of a command.
func transferFields(id, tag uint16, length int) (s short) {
	le.PutUint16(s[0:], id)
	le.PutUint16(s[2:], tag)
	le.PutUint32(s[8:], uint32(length))
	return s
}

// appendHeader appends a short header with its digest. offset and rest are 0 unless data follows:
// then they are its offset in the PDU, and its length with its digest.
func (f format) appendHeader(b []byte, kind, flags byte, fields short, offset, rest int) []byte {
	at := len(b)
	b = append(b, kind, flags|f.flags()&flagHeaderDigest, shortHeader, byte(offset))
	b = append(le.AppendUint32(b, uint32(max(offset, shortHeader+f.headerDigest)+rest)), fields[:]...)
	if f.headerDigest > 0 {
		b = netio.AppendDigest(b, b[at:])
	}
	return b
}

// dataPDU builds a C2HData around the first n bytes of a buffer. A response fits behind the result.
func (f format) dataPDU(buffer *netio.Buffer, n int, id uint16, flags byte) []byte {
	offset := (shortHeader + f.headerDigest + f.alignment - 1) / f.alignment * f.alignment
	b := buffer.Whole()[netio.Headroom-offset : netio.Headroom+n]
	clear(b[:offset])
	f.appendHeader(b[:0], pduC2HData, flags|flagLast|f.flags(), transferFields(id, 0, n), offset, n+f.dataDigest)
	if f.dataDigest > 0 {
		b = netio.AppendDigest(b, b[offset:])
	}
	return b
}
