package forward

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
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/blockstore/block"
	"pstorage/target/forward/forwardpb"
)

const (
	version    = 1
	headerSize = 8
	// maxGreeting bounds a Hello or a Welcome, and maxMessage all other messages.
	maxGreeting = 4 << 10
	maxMessage  = block.MaxTransfer + maxGreeting
	// maxExtents bounds the extents of one reply.
	maxExtents = 1 << 16
	// ioSize is how much is read or written under one deadline, so that a slow link is no failure.
	ioSize = 256 << 10

	heartbeatInterval = time.Second
	silenceTimeout    = 5 * time.Second
)

var (
	errProtocol = errors.New("protocol violation")
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
)

// appendFrame appends a message with its header.
func appendFrame(to []byte, m proto.Message) ([]byte, error) {
	start := len(to)
	to, err := proto.MarshalOptions{}.MarshalAppend(append(to, make([]byte, headerSize)...), m)
	if err != nil {
		return nil, err
	}
	body := to[start+headerSize:]
	binary.BigEndian.PutUint32(to[start:], uint32(len(body)))
	binary.BigEndian.PutUint32(to[start+4:], crc32.Checksum(body, castagnoli))
	return to, nil
}

// readFrame reads a message of at most limit bytes.
func readFrame(r io.Reader, limit int, m proto.Message) error {
	var header [headerSize]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(header[:])
	if n > uint32(limit) {
		return fmt.Errorf("%w: a message has %d bytes; the maximum is %d", errProtocol, n, limit)
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return err
	}
	if crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(header[4:]) {
		return fmt.Errorf("%w: checksum mismatch", errProtocol)
	}
	return proto.Unmarshal(body, m)
}

// stream carries frames. One goroutine may read while another writes.
type stream struct {
	conn net.Conn
	in   *bufio.Reader
	out  []byte
	// heard, if set, is called when bytes arrive, and can refuse them.
	heard func(waited time.Duration) error
}

func newStream(conn net.Conn) *stream {
	s := &stream{conn: conn}
	s.in = bufio.NewReaderSize(impatient{s}, ioSize/4)
	return s
}

// impatient reads from a stream's connection, and fails when the peer is silent.
type impatient struct{ *stream }

func (s impatient) Read(p []byte) (int, error) {
	began := time.Now()
	_ = s.conn.SetReadDeadline(began.Add(silenceTimeout)) // if that fails, so does the read
	n, err := s.conn.Read(p)
	if n > 0 && s.heard != nil {
		if err := s.heard(time.Since(began)); err != nil {
			return 0, err
		}
	}
	return n, err
}

// add buffers a message.
func (s *stream) add(m proto.Message) (err error) {
	s.out, err = appendFrame(s.out, m)
	return err
}

// flush sends the buffered messages. It has no deadline, since a holder with a full budget does not
// read. The reader closes the connection if the peer falls silent.
func (s *stream) flush() error {
	_, err := s.conn.Write(s.out)
	if s.out = s.out[:0]; cap(s.out) > 4*ioSize {
		s.out = nil
	}
	return err
}

func (s *stream) send(m proto.Message) error {
	if err := s.add(m); err != nil {
		return err
	}
	return s.flush()
}

// wireErrors lists the errors that a reply can name, the more specific ones first. The order is
// part of the format.
var wireErrors = []error{block.ErrRange, block.ErrInvalid, block.ErrReadOnly, block.ErrNoSpace, block.ErrMiscompare,
	block.ErrLostData, block.ErrCorrupt, block.ErrLostWrites, block.ErrUnavailable, block.ErrIO}

func setError(r *forwardpb.Reply, err error) {
	if err != nil {
		known := slices.IndexFunc(wireErrors, func(e error) bool { return errors.Is(err, e) })
		r.Error, r.Message = uint32(cmp.Or(known+1, len(wireErrors))), fmt.Sprintf("%+.1000q", err)
	}
}

// errorOf returns the error of a reply. One that this version does not know is an I/O error.
func errorOf(r *forwardpb.Reply) error {
	if r.Error == 0 {
		return nil
	}
	return fmt.Errorf("the lease holder reports %s: %w", r.Message, wireErrors[min(int(r.Error), len(wireErrors))-1])
}
