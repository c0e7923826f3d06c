package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"pstorage/internal/nqn"
	"pstorage/itest/harness/iscsi"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/nvme"
)

// lunLoad is a closed loop on one connection, which is the same for both protocols. It sends all
// new commands with one system call, and discards the data that it reads.
type lunLoad struct {
	conn net.Conn
	in   *bufio.Reader
	// encode appends a command that writes the data, or else reads so many bytes.
	encode func(b []byte, slot uint16, lba uint64, size int, data []byte) []byte
	// decode returns the size of the PDU with this header, and the slot whose command it completes,
	// or -1.
	decode     func(header []byte) (size, slot int, err error)
	headerSize int
}

func (l *lunLoad) run(p nbd.Pattern, duration time.Duration) (r nbd.Result, err error) {
	var data, out []byte
	if p.Write {
		data = make([]byte, p.Size)
	}
	r.Micros = make([]int, 100_000)
	began, sent, issued := time.Now(), make([]time.Time, p.Depth), 0
	issue := func(slot int, now time.Time) {
		at := issued % (volumeSize / p.Size)
		if !p.Sequential {
			at = rand.N(volumeSize / p.Size)
		}
		if issued++; p.Write {
			binary.BigEndian.PutUint64(data, rand.Uint64())
		}
		sent[slot], out = now, l.encode(out, uint16(slot), uint64(at*p.Size/512), p.Size, data)
	}
	for slot := range p.Depth {
		issue(slot, began)
	}
	for r.Ops < issued {
		if len(out) > 0 && l.in.Buffered() < l.headerSize {
			if _, err := l.conn.Write(out); err != nil {
				return r, err
			}
			out = out[:0]
		}
		slot, err := l.receive()
		if err != nil {
			return r, err
		}
		if now := time.Now(); slot >= 0 {
			r.Micros[min(int(now.Sub(sent[slot]).Microseconds()), len(r.Micros)-1)]++
			if r.Ops, r.Took = r.Ops+1, now.Sub(began); r.Took < duration {
				issue(slot, now)
			}
		}
	}
	return r, nil
}

func (l *lunLoad) receive() (slot int, err error) {
	header, err := l.in.Peek(l.headerSize)
	if err != nil {
		return 0, err
	}
	size, slot, err := l.decode(header)
	if err == nil {
		_, err = l.in.Discard(size)
	}
	return slot, err
}

func newLUNLoad(conn net.Conn, headerSize int) *lunLoad {
	return &lunLoad{conn: conn, in: bufio.NewReaderSize(conn, 1<<20), headerSize: headerSize}
}

func connectISCSILoad(ctx context.Context, address string) (*lunLoad, error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	s, err := iscsi.Login(ctx, address, iscsi.Options{Initiator: "iqn.2026-01.local:bench", Target: "iqn.2014-04.com.pstorage:bench",
		Dial: func(context.Context, string, string) (net.Conn, error) { return conn, nil }})
	if err == nil {
		_, err = s.DoWhenReady(1, iscsi.Read16(0, 1), nil, 512)
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	l, be, number := newLUNLoad(conn, 48), binary.BigEndian, s.NextCommandNumber()
	l.encode = func(b []byte, slot uint16, lba uint64, size int, data []byte) []byte {
		h := [48]byte{0: 0x01, 1: 0xc0, 9: 1, 32: 0x88}
		if data != nil {
			h[1], h[32] = 0xa0, 0x8a
		}
		be.PutUint32(h[4:], uint32(len(data)))
		be.PutUint16(h[18:], slot)
		be.PutUint32(h[20:], uint32(size))
		be.PutUint32(h[24:], number)
		be.PutUint64(h[34:], lba)
		be.PutUint32(h[42:], uint32(size/512))
		number++
		return append(append(b, h[:]...), data...)
	}
	l.decode = func(h []byte) (size, slot int, err error) {
		if size, slot = 48+int(be.Uint32(h[4:])+3)&^3, -1; h[0] == 0x21 || h[0] == 0x25 && h[1]&1 != 0 {
			slot = int(be.Uint16(h[18:]))
		}
		if h[3] != 0 {
			err = fmt.Errorf("SCSI status %#x", h[3])
		}
		return size, slot, err
	}
	return l, nil
}

func connectNVMeLoad(_ context.Context, address string) (*lunLoad, error) {
	c, err := nvme.Connect(nvme.Options{Host: "nqn.2026-01.local:bench", Subsystem: nqn.Full("bench"),
		Dial: func() (net.Conn, error) { return net.Dial("tcp", address) }})
	if err != nil {
		return nil, err
	}
	l, le := newLUNLoad(controllerConn{c.IO.Conn, c}, 24), binary.LittleEndian
	l.encode = func(b []byte, slot uint16, lba uint64, size int, data []byte) []byte {
		h := [72]byte{0: 4, 2: 72, 8: 0x02, 9: 0x40, 12: 1, 47: 0x5a}
		if data != nil {
			h[3], h[8], h[47] = 72, 0x01, 0x01
		}
		le.PutUint32(h[4:], uint32(len(h)+len(data)))
		le.PutUint16(h[10:], slot)
		le.PutUint32(h[40:], uint32(size))
		le.PutUint64(h[48:], lba)
		le.PutUint16(h[56:], uint16(size/512-1))
		return append(append(b, h[:]...), data...)
	}
	l.decode = func(h []byte) (size, slot int, err error) {
		if size, slot = int(le.Uint32(h[4:])), -1; h[0] == 5 {
			if slot = int(le.Uint16(h[20:])); le.Uint16(h[22:]) > 1 {
				err = nvme.Status(le.Uint16(h[22:]) >> 1)
			}
		}
		return size, slot, err
	}
	return l, nil
}

// controllerConn is an I/O queue that ends its controller.
type controllerConn struct {
	net.Conn
	controller *nvme.Controller
}

func (c controllerConn) Close() error { return c.controller.Shutdown() }
