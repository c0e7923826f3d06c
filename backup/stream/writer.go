package stream

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// Writer encodes a stream. After an error it cannot be used any more.
type Writer struct {
	w    io.Writer
	size int64
	at   position
	head [recordSize]byte
}

// NewWriter writes the header of a stream.
func NewWriter(w io.Writer, h Header) (*Writer, error) {
	if err := h.check(); err != nil {
		return nil, err
	}
	p := h.encode()
	if _, err := w.Write(p); err != nil {
		return nil, err
	}
	return &Writer{w: w, size: h.Size, at: position{sum: binary.LittleEndian.Uint32(p[sumAt:]), next: h.From}}, nil
}

// Data writes a record with the data of a range.
func (w *Writer) Data(offset int64, data []byte) error {
	return w.record(head{Data, offset, int64(len(data)), crc32.Checksum(data, castagnoli)}, data)
}

// Zeros writes a record for a range that reads as zeros.
func (w *Writer) Zeros(offset, length int64) error {
	return w.record(head{kind: Zeros, offset: offset, length: length}, nil)
}

// End writes the end of the stream.
func (w *Writer) End() error {
	return w.record(head{kind: end, offset: w.size, length: w.at.records}, nil)
}

// Next returns the offset up to which records were written.
func (w *Writer) Next() int64 { return w.at.next }

func (w *Writer) record(r head, data []byte) error {
	if err := r.check(w.at, w.size); err != nil {
		return err
	}
	w.at.sum = r.encode(w.head[:], w.at.sum)
	if r.kind != end {
		w.at.records, w.at.next = w.at.records+1, r.offset+r.length
	}
	if _, err := w.w.Write(w.head[:]); err != nil {
		return err
	}
	_, err := w.w.Write(data)
	return err
}

// File is a file that Resume can continue a stream in.
type File interface {
	io.ReadWriteSeeker
	Truncate(size int64) error
}

// Resume continues a stream that breaks off in the file. In an empty file it begins one. It
// verifies the whole file, and cuts off what follows the last valid record. done: the stream is
// complete. If the file has a stream of another snapshot or base, or a damaged one, Resume does not
// change it.
func Resume(f File, h Header) (w *Writer, done bool, err error) {
	r, err := NewReader(f)
	switch {
	case errors.Is(err, ErrTruncated):
		if err := truncate(f, 0); err != nil {
			return nil, false, err
		}
		w, err = NewWriter(f, h)
		return w, false, err
	case err != nil:
		return nil, false, err
	case !r.h.Same(&h) || r.h.From != h.From:
		return nil, false, fmt.Errorf("the file is an export of %s: %w", r.h.Name, ErrOther)
	}
	buffer := make([]byte, MaxData)
	for {
		_, err := r.Next(buffer)
		switch {
		case errors.Is(err, io.EOF):
			return nil, true, nil
		case errors.Is(err, ErrTruncated):
			return &Writer{w: f, size: h.Size, at: r.at}, false, truncate(f, r.goodBytes)
		case err != nil:
			return nil, false, err
		}
	}
}

// ErrOther: the file has a stream of another snapshot or base.
var ErrOther = errors.New("the snapshot or its base does not match")

func truncate(f File, size int64) error {
	if err := f.Truncate(size); err != nil {
		return err
	}
	_, err := f.Seek(size, io.SeekStart)
	return err
}
