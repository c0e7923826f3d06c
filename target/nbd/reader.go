package nbd

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"
)

const (
	// readPiece is the most bytes that a Reader asks for in one request.
	readPiece = 512 << 10
	// statusRange is the most bytes whose status it asks for in one request.
	statusRange = 1 << 30
	// maxStatusReply is the length of 2^20 extents, the most that the protocol allows, and an ID.
	maxStatusReply = 8<<20 + 4
	// minHole is the shortest run of zeros that it skips. Shorter ones cost less than a round trip.
	minHole = 1 << 20
	// replyTimeout is how long it waits for the next part of a reply.
	replyTimeout = 2 * time.Minute

	replyTypeOffsetHole = 2
	replyTypeErrorBit   = 1 << 15
)

// Reader reads an export of any server from beginning to end. It uses a single connection, because
// qemu-nbd by default exits when its first client disconnects.
type Reader struct {
	Export
	conn     net.Conn
	in       *bufio.Reader
	stop     func() bool
	hasHoles bool // the server reports base:allocation

	position int64
	known    int64     // end of the range whose holes are known
	holes    []holeRun // in that range, in order
}

type holeRun struct{ start, end int64 }

// NewReader connects to a server at HOST:PORT or unix:PATH. The connection ends with the context.
func NewReader(ctx context.Context, address, export string) (*Reader, error) {
	d, err := startHandshake(ctx, address)
	if err != nil {
		return nil, err
	}
	r := &Reader{conn: d.conn, in: bufio.NewReader(d.conn)}
	if r.hasHoles, err = d.selectAllocation(export); err == nil {
		r.Export, err = d.info(optGo, export)
	}
	if err = d.end(err); err != nil {
		return nil, err
	}
	r.stop = context.AfterFunc(ctx, func() { r.conn.Close() })
	return r, nil
}

// selectAllocation asks for block status, and reports whether the server has agreed.
func (d *clientHandshake) selectAllocation(export string) (selected bool, err error) {
	be := binary.BigEndian
	query := append(be.AppendUint32(nil, uint32(len(export))), export...)
	query = append(be.AppendUint32(be.AppendUint32(query, 1), uint32(len(contextAllocation))), contextAllocation...)
	for _, option := range []struct {
		id   uint32
		data []byte
	}{{optStructuredReply, nil}, {optSetMetaContext, query}} {
		if err := d.ask(option.id, option.data); err != nil {
			return false, err
		}
		kind, _, err := d.answer(option.id)
		if selected = kind == repMetaContext; selected {
			kind, _, err = d.answer(option.id)
		}
		if kind&repErr != 0 {
			return false, nil // if the reason matters, the request for the export fails too
		} else if err != nil {
			return false, err
		}
	}
	return selected, nil
}

// Close ends the connection.
func (r *Reader) Close() error {
	r.stop()
	_ = r.send(appendRequest(nil, cmdDisc, 0, 0, 0)) // a courtesy
	return r.conn.Close()
}

func appendRequest(b []byte, command uint16, cookie int, offset, length int64) []byte {
	be := binary.BigEndian
	b = be.AppendUint16(be.AppendUint16(be.AppendUint32(b, magicRequest), 0), command)
	return be.AppendUint32(be.AppendUint64(be.AppendUint64(b, uint64(cookie)), uint64(offset)), uint32(length))
}

func (r *Reader) send(requests []byte) error {
	if err := r.conn.SetDeadline(time.Now().Add(replyTimeout)); err != nil {
		return err
	}
	_, err := r.conn.Write(requests)
	return err
}

func (r *Reader) receive(b []byte) error {
	if err := r.conn.SetDeadline(time.Now().Add(replyTimeout)); err != nil {
		return err
	}
	_, err := io.ReadFull(r.in, b)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("the NBD server closed the connection") // not to be taken for the export's end
	}
	return err
}

// replyChunk is the header of a simple reply, or of one chunk of a structured reply.
type replyChunk struct {
	cookie       uint64
	kind         uint16
	length       int64
	simple, done bool
}

// nextChunk reads a header. It returns a server's error as an error.
func (r *Reader) nextChunk() (c replyChunk, err error) {
	be := binary.BigEndian
	var b [structuredSize]byte
	if err := r.receive(b[:simpleSize]); err != nil {
		return c, err
	}
	c.cookie = be.Uint64(b[8:])
	switch magic, code := be.Uint32(b[:]), be.Uint32(b[4:]); {
	case magic == magicSimple && code != 0:
		return c, fmt.Errorf("the NBD server failed a request: %w", syscall.Errno(code))
	case magic == magicSimple:
		c.simple, c.done = true, true
		return c, nil
	case magic != magicStructured:
		return c, fmt.Errorf("%w: invalid reply %x", ErrServer, b[:simpleSize])
	}
	err = r.receive(b[simpleSize:])
	c.done, c.kind, c.length = be.Uint16(b[4:])&replyFlagDone != 0, be.Uint16(b[6:]), int64(be.Uint32(b[simpleSize:]))
	if err == nil && c.kind&replyTypeErrorBit != 0 {
		if err = r.receive(b[:4]); err == nil {
			err = fmt.Errorf("the NBD server failed a request: %w", syscall.Errno(be.Uint32(b[:])))
		}
	}
	return c, err
}

// pendingRead is a request whose reply is incomplete.
type pendingRead struct {
	offset  int64
	data    []byte
	missing int64
	done    bool
}

// Read implements io.Reader. It sends the requests for all of b at once. The length of b must be a
// multiple of the server's minimum block size.
func (r *Reader) Read(b []byte) (int, error) {
	if r.position == r.Size {
		return 0, io.EOF
	}
	b = b[:min(int64(len(b)), r.Size-r.position)]
	var reads []pendingRead
	var requests []byte
	for at := 0; at < len(b); at += readPiece {
		p := pendingRead{offset: r.position + int64(at), data: b[at:min(at+readPiece, len(b))]}
		p.missing = int64(len(p.data))
		requests, reads = appendRequest(requests, cmdRead, len(reads), p.offset, p.missing), append(reads, p)
	}
	if err := r.send(requests); err != nil {
		return 0, err
	}
	if err := r.receiveReads(reads); err != nil {
		return 0, err
	}
	r.position += int64(len(b))
	return len(b), nil
}

func (r *Reader) receiveReads(reads []pendingRead) error {
	for left := len(reads); left > 0; {
		c, err := r.nextChunk()
		if err != nil {
			return err
		}
		if c.cookie >= uint64(len(reads)) || reads[c.cookie].done {
			return fmt.Errorf("%w: a reply has the unknown cookie %d", ErrServer, c.cookie)
		}
		p := &reads[c.cookie]
		if err := r.receiveData(c, p); err != nil {
			return err
		}
		if p.done = c.done; p.done && p.missing != 0 {
			return fmt.Errorf("%w: the reply for offset %d is incomplete", ErrServer, p.offset)
		} else if p.done {
			left--
		}
	}
	return nil
}

func (r *Reader) receiveData(c replyChunk, p *pendingRead) error {
	var b [offsetSize + 4]byte
	header := b[:]
	switch {
	case c.simple:
		p.missing -= int64(len(p.data))
		return r.receive(p.data)
	case c.kind == replyTypeNone && c.length == 0 && c.done:
		return nil
	case c.kind == replyTypeOffsetData && c.length > offsetSize:
		header = b[:offsetSize]
	case c.kind != replyTypeOffsetHole || c.length != int64(len(b)):
		return fmt.Errorf("%w: unexpected reply %d (%d bytes) to a read", ErrServer, c.kind, c.length)
	}
	if err := r.receive(header); err != nil {
		return err
	}
	at, length := binary.BigEndian.Uint64(b[:])-uint64(p.offset), c.length-offsetSize
	if c.kind == replyTypeOffsetHole {
		length = int64(binary.BigEndian.Uint32(b[offsetSize:]))
	}
	if length == 0 || length > p.missing || at > uint64(int64(len(p.data))-length) {
		return fmt.Errorf("%w: the reply for offset %d is out of range", ErrServer, p.offset)
	}
	p.missing -= length
	if c.kind == replyTypeOffsetHole {
		clear(p.data[at:][:length])
		return nil
	}
	return r.receive(p.data[at:][:length])
}

// SkipZeros advances over a range that the server reports as zeros, and returns its length. That is
// a multiple of minHole, so reads stay aligned.
func (r *Reader) SkipZeros() (skipped int64, err error) {
	if !r.hasHoles || r.Size-r.position < minHole {
		return 0, nil
	}
	if r.position >= r.known {
		if err := r.findHoles(); err != nil {
			return 0, err
		}
	}
	for len(r.holes) > 0 && r.holes[0].end <= r.position {
		r.holes = r.holes[1:]
	}
	if len(r.holes) > 0 && r.holes[0].start <= r.position {
		skipped = (r.holes[0].end - r.position) / minHole * minHole
	}
	r.position += skipped
	return skipped, nil
}

// findHoles asks for the status of the range that begins at the position.
func (r *Reader) findHoles() error {
	end := r.position + min(r.Size-r.position, statusRange)
	if err := r.send(appendRequest(nil, cmdBlockStatus, 0, r.position, end-r.position)); err != nil {
		return err
	}
	r.known, r.holes = r.position, nil
	for answered := false; ; answered = true {
		c, err := r.nextChunk()
		switch isStatus := c.kind == replyTypeBlockStatus && c.length%8 == 4 && c.length <= maxStatusReply; {
		case err != nil:
			return err
		case answered && c.kind == replyTypeNone && c.length == 0 && c.done:
			return nil
		case answered || !isStatus:
			return fmt.Errorf("%w: unexpected reply %d (%d bytes) to a block status request", ErrServer, c.kind, c.length)
		}
		payload := make([]byte, c.length)
		if err := r.receive(payload); err != nil {
			return err
		}
		if r.addExtents(payload[4:], end); c.done {
			return nil
		}
	}
}

func (r *Reader) addExtents(extents []byte, end int64) {
	for ; len(extents) > 0; extents = extents[8:] {
		start := r.known
		r.known += min(int64(binary.BigEndian.Uint32(extents)), end-start)
		switch last := len(r.holes) - 1; {
		case binary.BigEndian.Uint32(extents[4:])&stateZero == 0:
		case last >= 0 && r.holes[last].end == start:
			r.holes[last].end = r.known
		default:
			r.holes = append(r.holes, holeRun{start, r.known})
		}
	}
}
