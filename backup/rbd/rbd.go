// Package rbd decodes the streams of Ceph's "rbd export-diff", "rbd merge-diff" and "rbd export
// --export-format 2".
//
// # Format (little endian)
//
// A diff is a banner and records. Each record begins with a tag of one byte. In version 2, the u64
// length of the record's body follows every tag except the last.
//
//	"rbd diff v1\n" or "rbd diff v2\n"
//	'f'  u32 length, name    the snapshot to which the diff applies; absent: an empty image
//	't'  u32 length, name    the resulting snapshot; absent: the image itself
//	'p'  u8                  whether that snapshot is protected (version 2)
//	's'  u64                 size of the image afterwards
//	'w'  u64 offset, u64 length, data
//	'z'  u64 offset, u64 length
//	'e'                      end
//
// An image has a diff for each of its snapshots, and one for the changes since the last:
//
//	"rbd image v2\n", records of version 2 with its settings, 'E'
//	"rbd image diffs v2\n", u64 number of diffs, the diffs
//
// Ranges need not be ordered or aligned. The format has no checksums, and does not name the image.
//
// # DESIGN
//
// Apply succeeds only after the end of a diff, and after the end of the input if that diff is the
// last. No length in the input decides how much memory is used. Only one goroutine at a time may
// use a Reader.
package rbd

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"
)

const (
	bannerV1    = "rbd diff v1\n"
	bannerV2    = "rbd diff v2\n"
	bannerImage = "rbd image v2\n"
	bannerDiffs = "rbd image diffs v2\n"

	maxName  = 4096 // as in rbd itself
	maxValue = 1 << 62
)

// Reasons why a stream cannot be read.
var (
	ErrFormat    = errors.New("the RBD stream is corrupt")
	ErrTruncated = errors.New("the RBD stream is truncated")
)

// Header describes a diff.
type Header struct {
	From, To string // names of snapshots, which may be empty
	Size     int64
}

// Target receives the changes of a diff. They lie within the diff's size.
type Target interface {
	// Write must read all of the data, unless it fails.
	Write(ctx context.Context, offset, length int64, data io.Reader) error
	Zero(ctx context.Context, offset, length int64) error
}

// Reader reads the diffs of a stream. Each call of Next is followed by one of Apply.
type Reader struct {
	in      input
	isImage bool
	left    int64 // diffs that have not begun
	sized   bool  // records have lengths
	size    int64
	tag     byte // the first after the header
}

// Detect reports whether the input begins like an RBD stream. It consumes nothing.
func Detect(in *bufio.Reader) bool {
	return begins(in, "rbd diff v") || begins(in, "rbd image v")
}

func begins(in *bufio.Reader, text string) bool {
	head, _ := in.Peek(len(text)) // the next read reports the error
	return string(head) == text
}

// NewReader reads up to the first diff.
func NewReader(in *bufio.Reader) (*Reader, error) {
	r := &Reader{in: input{from: in, sum: xxhash.New()}, left: 1, isImage: begins(in, "rbd image v")}
	if !r.isImage {
		return r, nil
	}
	r.in.expect(bannerImage)
	for r.in.byte() != 'E' && r.in.err == nil {
		r.in.skip(r.in.number())
	}
	r.in.expect(bannerDiffs)
	if r.left = r.in.number(); r.left == 0 {
		r.in.corrupt("the image has no diffs")
	}
	return r, r.in.err
}

// IsImage reports whether the stream is a whole image with its snapshots.
func (r *Reader) IsImage() bool { return r.isImage }

// More reports whether another diff follows.
func (r *Reader) More() bool { return r.left > 0 }

// Next reads the header of the next diff.
func (r *Reader) Next() (h Header, err error) {
	r.left--
	r.in.sum.Reset()
	banner := r.in.text(int64(len(bannerV1)))
	if r.sized = banner == bannerV2; !r.sized && banner != bannerV1 {
		r.in.corrupt("unsupported version %q", banner)
	}
	for r.in.err == nil {
		if r.tag = r.in.byte(); r.tag == 'w' || r.tag == 'z' || r.tag == 'e' {
			break
		}
		r.readMetadata(&h)
	}
	if r.size = h.Size; h.Size == 0 {
		r.in.corrupt("the image size is missing or zero")
	}
	return h, r.in.err
}

func (r *Reader) readMetadata(h *Header) {
	length := r.bodyLength()
	switch {
	case r.tag == 'f':
		h.From = r.in.name()
		r.checkLength(length, 4+int64(len(h.From)))
	case r.tag == 't':
		h.To = r.in.name()
		r.checkLength(length, 4+int64(len(h.To)))
	case r.tag == 's':
		h.Size = r.in.number()
		r.checkLength(length, 8)
	case r.tag == 'p' && r.sized:
		r.in.byte() // some releases of Ceph announce 8 bytes, but all write one
	default:
		r.skipUnknown(length)
	}
}

func (r *Reader) bodyLength() int64 {
	if !r.sized {
		return 0
	}
	return r.in.number()
}

func (r *Reader) checkLength(announced, actual int64) {
	if r.sized && announced != actual {
		r.in.corrupt("a %q record of %d bytes announces %d", r.tag, actual, announced)
	}
}

// skipUnknown skips a record of a later release, which only version 2 allows.
func (r *Reader) skipUnknown(length int64) {
	if !r.sized {
		r.in.corrupt("unknown record %q", r.tag)
	}
	r.in.skip(length)
}

// Apply passes the changes of the current diff to a target. It returns a checksum of the diff.
func (r *Reader) Apply(ctx context.Context, to Target) (sum uint64, err error) {
	for ; r.tag != 'e' && r.in.err == nil; r.tag = r.in.byte() {
		switch length := r.bodyLength(); r.tag {
		case 'w', 'z':
			err = r.applyRange(ctx, to, length)
		case 'f', 't', 's':
			r.in.corrupt("a %q record follows the data", r.tag)
		default:
			r.skipUnknown(length)
		}
		if err == nil {
			err = context.Cause(ctx)
		}
		if err != nil {
			return 0, err
		}
	}
	if !r.More() {
		r.in.expectEnd()
	}
	return r.in.sum.Sum64(), r.in.err
}

func (r *Reader) applyRange(ctx context.Context, to Target, announced int64) error {
	offset, length := r.in.number(), r.in.number()
	if r.tag == 'z' {
		if r.checkLength(announced, 16); r.in.err != nil || offset >= r.size {
			return r.in.err
		}
		return to.Zero(ctx, offset, min(length, r.size-offset))
	}
	if r.checkLength(announced, 16+length); length > r.size-offset {
		r.in.corrupt("%d bytes at offset %d exceed the image size of %d", length, offset, r.size)
	}
	if r.in.err != nil {
		return r.in.err
	}
	return to.Write(ctx, offset, length, io.LimitReader(&r.in, length))
}

// Discard is a Target that ignores all changes.
type Discard struct{}

// Write implements Target.
func (Discard) Write(_ context.Context, _, _ int64, data io.Reader) error {
	_, err := io.Copy(io.Discard, data)
	return err
}

// Zero implements Target.
func (Discard) Zero(context.Context, int64, int64) error { return nil }

// input reads the fields of a stream. It keeps its first error, after which all fields are zero.
type input struct {
	from     *bufio.Reader
	sum      *xxhash.Digest
	position int64
	err      error
}

// Read implements io.Reader for data that must exist.
func (in *input) Read(b []byte) (n int, _ error) {
	if in.err != nil {
		return 0, in.err
	}
	n, in.err = in.from.Read(b)
	in.position += int64(n)
	_, _ = in.sum.Write(b[:n]) // it never fails
	if errors.Is(in.err, io.EOF) {
		in.err = fmt.Errorf("%w after %d bytes", ErrTruncated, in.position)
	}
	return n, in.err
}

func (in *input) corrupt(format string, args ...any) {
	if in.err == nil {
		in.err = fmt.Errorf("%w at byte %d: %s", ErrFormat, in.position, fmt.Sprintf(format, args...))
	}
}

func (in *input) bytes(n int64) []byte {
	b := make([]byte, n)
	if _, err := io.ReadFull(in, b); err != nil {
		clear(b)
	}
	return b
}

func (in *input) byte() byte          { return in.bytes(1)[0] }
func (in *input) text(n int64) string { return string(in.bytes(n)) }
func (in *input) skip(n int64)        { _, _ = io.CopyN(io.Discard, in, n) } // in.err has the error

func (in *input) number() int64 {
	n := binary.LittleEndian.Uint64(in.bytes(8))
	if n >= maxValue {
		in.corrupt("the number %d is too large", n)
		return 0
	}
	return int64(n)
}

func (in *input) name() string {
	n := int64(binary.LittleEndian.Uint32(in.bytes(4)))
	if n > maxName {
		in.corrupt("a snapshot name has %d bytes", n)
		return ""
	}
	return in.text(n)
}

func (in *input) expect(banner string) {
	if got := in.text(int64(len(banner))); got != banner {
		in.corrupt("found %q instead of %q", got, banner)
	}
}

func (in *input) expectEnd() {
	if in.err != nil {
		return
	}
	if _, err := in.from.Peek(1); err == nil {
		in.corrupt("data follows the end; import one diff at a time")
	} else if !errors.Is(err, io.EOF) {
		in.err = err
	}
}
