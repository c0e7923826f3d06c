package stream

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// Reader decodes and verifies a stream.
type Reader struct {
	r         io.Reader
	h         Header
	at        position
	goodBytes int64 // bytes up to the end of the last valid record
	err       error
	head      [recordSize]byte
}

// Record describes a range of the volume.
type Record struct {
	Kind   Kind
	Offset int64
	Length int64
	Data   []byte // if Kind is Data
}

// NewReader reads the header of a stream.
func NewReader(r io.Reader) (*Reader, error) {
	p := make([]byte, headerSize)
	if err := fill(r, p); err != nil {
		return nil, err
	}
	h, sum, err := decodeHeader(p)
	if err != nil {
		return nil, err
	}
	return &Reader{r: r, h: h, at: position{sum: sum, next: h.From}, goodBytes: headerSize}, nil
}

// Header returns the stream's header.
func (r *Reader) Header() Header { return r.h }

// Next returns the next record, with its data in buffer, which has MaxData bytes. It returns io.EOF
// when it has verified the whole stream. After an error, all calls return that error.
func (r *Reader) Next(buffer []byte) (Record, error) {
	if r.err != nil {
		return Record{}, r.err
	}
	rec, err := r.next(buffer)
	r.err = err
	return rec, err
}

func (r *Reader) next(buffer []byte) (Record, error) {
	if err := fill(r.r, r.head[:]); err != nil {
		return Record{}, err
	}
	h, sum, err := r.decode()
	if err != nil {
		return Record{}, err
	}
	if h.kind == end {
		return Record{}, r.end()
	}
	rec := Record{Kind: h.kind, Offset: h.offset, Length: h.length}
	took := int64(recordSize)
	if h.kind == Data {
		rec.Data = buffer[:h.length]
		if err := fill(r.r, rec.Data); err != nil {
			return Record{}, err
		}
		if crc32.Checksum(rec.Data, castagnoli) != h.data {
			return Record{}, damaged("checksum mismatch in %d bytes at offset %d", h.length, h.offset)
		}
		took += h.length
	}
	r.at = position{sum, r.at.records + 1, h.offset + h.length}
	r.goodBytes += took
	return rec, nil
}

// decode accepts only bytes that head.encode can return.
func (r *Reader) decode() (h head, sum uint32, err error) {
	p := r.head[:]
	h = head{Kind(p[0]), int64(binary.LittleEndian.Uint64(p[8:])), int64(binary.LittleEndian.Uint64(p[16:])), binary.LittleEndian.Uint32(p[24:])}
	var again [recordSize]byte
	if sum = h.encode(again[:], r.at.sum); again != r.head {
		return h, 0, damaged("checksum mismatch in the record after offset %d", r.at.next)
	}
	return h, sum, h.check(r.at, r.h.Size)
}

// end checks that nothing follows the stream's end.
func (r *Reader) end() error {
	var more [1]byte
	switch n, err := io.ReadFull(r.r, more[:]); {
	case n > 0:
		return damaged("unexpected data after the trailer")
	case !errors.Is(err, io.EOF):
		return err
	}
	return io.EOF
}

// fill reads all of p.
func fill(r io.Reader, p []byte) error {
	n, err := io.ReadFull(r, p)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("read %d of %d bytes: %w", n, len(p), ErrTruncated)
	}
	return err
}
