// Package nvme is a small NVMe/TCP host for tests. Unlike the kernel's, it needs no guest, and it
// lets a test choose when each command is sent and awaited.
package nvme

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"slices"
)

var le = binary.LittleEndian

const (
	pduICResp, pduTermination, pduCommand, pduResponse = 1, 3, 4, 5
	pduH2CData, pduC2HData, pduR2T                     = 6, 7, 9

	inCapsule = 16 << 10
)

// ErrTerminated means that the controller has reported a fatal transport error.
var ErrTerminated = errors.New("terminated by the controller")

// Queue is a connection. Only one goroutine may use it.
type Queue struct {
	net.Conn
	// MaxData is the most data that the host sends in a PDU. With 0, it answers each R2T with one PDU,
	// as Linux does before 5.17.
	MaxData int

	in      *bufio.Reader
	digests bool
	lastID  uint16
	pending map[uint16]*Command
}

// NewQueue initializes a connection, with both digests or none.
func NewQueue(conn net.Conn, digests bool) (*Queue, error) {
	q := &Queue{Conn: conn, in: bufio.NewReaderSize(conn, 64<<10), pending: map[uint16]*Command{}}
	request := make([]byte, 128)
	if request[2], request[4] = 128, 128; digests {
		request[11] = 3
	}
	if _, err := conn.Write(request); err != nil {
		return nil, err
	}
	header, _, err := q.read()
	if err == nil && (header[0] != pduICResp || header[11] != request[11]) {
		err = fmt.Errorf("unexpected answer % x", header[:16])
	}
	q.digests = digests
	return q, err
}

func digest(b []byte) []byte {
	return le.AppendUint32(nil, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

// pdu completes a header, and appends the data and the digests.
func (q *Queue) pdu(header, data []byte) []byte {
	size := len(header)
	if header[2] = byte(size); q.digests {
		header[1], size = header[1]|1, size+4
	}
	if len(data) > 0 {
		if header[3], size = byte(size), size+len(data); q.digests {
			header[1], size = header[1]|2, size+4
		}
	}
	le.PutUint32(header[4:], uint32(size))
	switch {
	case !q.digests:
		return slices.Concat(header, data)
	case len(data) == 0:
		return slices.Concat(header, digest(header))
	}
	return slices.Concat(header, digest(header), data, digest(data))
}

// Encode returns the capsule of a command, which is pending from now on.
func (q *Queue) Encode(c *Command) []byte {
	q.lastID++
	q.pending[q.lastID], c.done = c, false
	c.Entry[1] |= 0x40 // it uses an SGL
	le.PutUint16(c.Entry[2:], q.lastID)
	le.PutUint32(c.Entry[32:], uint32(len(c.In)+len(c.Out)))
	var data []byte
	if c.Entry[39] = 0x5a; len(c.Out) > 0 && len(c.Out) <= inCapsule {
		c.Entry[39], data = 0x01, c.Out
	}
	return q.pdu(append([]byte{pduCommand, 7: 0}, c.Entry[:]...), data)
}

// Send sends commands with one write.
func (q *Queue) Send(commands ...*Command) error {
	var all []byte
	for _, c := range commands {
		all = append(all, q.Encode(c)...)
	}
	_, err := q.Write(all)
	return err
}

// Wait returns the Status of a command as an error, or nil.
func (q *Queue) Wait(c *Command) error {
	for !c.done {
		if err := q.Receive(); err != nil {
			return err
		}
	}
	if c.status != 0 {
		return c.status
	}
	return nil
}

// Do is Send and Wait.
func (q *Queue) Do(c *Command) error {
	if err := q.Send(c); err != nil {
		return err
	}
	return q.Wait(c)
}

func (q *Queue) read() (header, data []byte, err error) {
	common, err := q.in.Peek(8)
	if err != nil {
		return nil, nil, err
	}
	b := make([]byte, le.Uint32(common[4:]))
	if _, err := io.ReadFull(q.in, b); err != nil {
		return nil, nil, err
	}
	if header = b[:b[2]]; b[0] == pduTermination {
		return nil, nil, fmt.Errorf("%w: status %d", ErrTerminated, b[8])
	}
	if b[3] != 0 {
		data = b[b[3]:]
	}
	if q.digests {
		var sum []byte
		if data != nil {
			data, sum = data[:len(data)-4], data[len(data)-4:]
		}
		if !slices.Equal(b[len(header):][:4], digest(header)) || data != nil && !slices.Equal(sum, digest(data)) {
			return nil, nil, errors.New("digest mismatch")
		}
	}
	return header, data, nil
}

// Receive handles one PDU.
func (q *Queue) Receive() error {
	header, data, err := q.read()
	if err != nil {
		return err
	}
	id := le.Uint16(header[8:])
	if header[0] == pduResponse {
		id = le.Uint16(header[20:])
	}
	switch c := q.pending[id]; {
	case c == nil:
		return fmt.Errorf("PDU % x belongs to no command", header)
	case header[0] == pduR2T:
		return q.sendData(header, c.Out)
	case header[0] == pduC2HData:
		copy(c.In[le.Uint32(header[12:]):], data)
	default:
		c.Head, c.Final = le.Uint16(header[16:]), header[23]&0x80 != 0
		c.Result, c.status, c.done = le.Uint64(header[8:]), Status(le.Uint16(header[22:])>>1&0x7ff), true
		delete(q.pending, id)
	}
	return nil
}

func (q *Queue) sendData(r2t, data []byte) error {
	at, length := le.Uint32(r2t[12:]), le.Uint32(r2t[16:])
	for piece := range slices.Chunk(data[at:at+length], cmp.Or(q.MaxData, int(length))) {
		header := append([]byte{pduH2CData, 7: 0}, r2t[8:]...)
		le.PutUint32(header[12:], at)
		at += uint32(len(piece))
		le.PutUint32(header[16:], uint32(len(piece)))
		if _, err := q.Write(q.pdu(header, piece)); err != nil {
			return err
		}
	}
	return nil
}
