package nbd

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"time"
)

// sinkConn is a connection that ignores requests.
type sinkConn struct{ net.Conn }

func (sinkConn) Write(b []byte) (int, error) { return len(b), nil }
func (sinkConn) SetDeadline(time.Time) error { return nil }

// readerOf returns a Reader to which a server sends these replies.
func readerOf(size int64, replies []byte) *Reader {
	return &Reader{Size: size, conn: sinkConn{}, in: bufio.NewReader(bytes.NewReader(replies)), hasHoles: true}
}

// readerChunk encodes a chunk for cookie 0 whose payload consists of 32-bit words.
func readerChunk(flags, kind uint16, words ...uint32) []byte {
	be := binary.BigEndian
	b := be.AppendUint64(be.AppendUint16(be.AppendUint16(be.AppendUint32(nil, magicStructured), flags), kind), 0)
	b = be.AppendUint32(b, uint32(4*len(words)))
	for _, word := range words {
		b = be.AppendUint32(b, word)
	}
	return b
}

var (
	readerData   = slices.Concat(readerChunk(0, replyTypeOffsetHole, 0, 4, 4), readerChunk(replyFlagDone, replyTypeOffsetData, 0, 0, 0x61626364))
	readerStatus = readerChunk(replyFlagDone, replyTypeBlockStatus, 1, minHole, stateZero, minHole+5, stateZero|stateHole, minHole, stateHole)
)

func TestAReaderAcceptsOnlyCompleteReplies(t *testing.T) {
	b := []byte("........")
	if _, err := readerOf(8, readerData).Read(b); err != nil || string(b) != "abcd\x00\x00\x00\x00" {
		t.Errorf("%q, %v", b, err)
	}
	bad := [][]byte{
		readerChunk(replyFlagDone, replyTypeOffsetData, 0, 0, 1),
		readerChunk(replyFlagDone, replyTypeOffsetHole, 0, 4, 8),
		readerChunk(replyFlagDone, replyTypeError, 5, 0),
	}
	for n := range len(readerData) {
		bad = append(bad, readerData[:n])
	}
	for _, replies := range bad {
		if n, err := readerOf(8, replies).Read(b); n != 0 || err == nil || errors.Is(err, io.EOF) {
			t.Errorf("%x: %d bytes, %v", replies, n, err)
		}
	}
}

// A hole that is not reported as zeros may have any contents.
func TestAReaderSkipsOnlyZeros(t *testing.T) {
	r := readerOf(8*minHole, readerStatus)
	for _, want := range []int64{2 * minHole, 0} {
		if n, err := r.SkipZeros(); n != want || err != nil {
			t.Errorf("skipped %d, want %d: %v", n, want, err)
		}
	}
}

func FuzzReaderReplies(f *testing.F) {
	f.Add(readerData)
	f.Add(readerStatus)
	f.Fuzz(func(t *testing.T, replies []byte) {
		if n, err := readerOf(8, replies).Read(make([]byte, 8)); (n == 8) != (err == nil) {
			t.Errorf("%d bytes, %v", n, err)
		}
		if n, _ := readerOf(2*minHole, replies).SkipZeros(); n < 0 || n > 2*minHole {
			t.Errorf("skipped %d", n)
		}
	})
}
