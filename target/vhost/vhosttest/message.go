package vhosttest

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const flagNeedReply = 1 << 3

func words(values ...uint64) (b []byte) {
	for _, v := range values {
		b = le.AppendUint64(b, v)
	}
	return b
}

// Send sends a message that has no reply of its own, and waits for its acknowledgment.
func (g *Guest) Send(kind uint32, payload []byte, files ...int) error {
	if err := g.write(kind, flagNeedReply, payload, files...); err != nil {
		return err
	}
	reply, _, err := g.read(kind)
	if err == nil && le.Uint64(reply) != 0 {
		err = fmt.Errorf("the server has rejected message %d", kind)
	}
	return err
}

// AwaitClose waits until the server closes the connection.
func (g *Guest) AwaitClose() error {
	_ = g.conn.SetDeadline(time.Now().Add(Timeout)) // the read reports a closed connection
	if _, err := io.Copy(io.Discard, g.conn); !errors.Is(err, unix.ECONNRESET) {
		return err
	}
	return nil
}

func (g *Guest) number(kind uint32) (uint64, error) {
	reply, err := g.call(kind, nil)
	if err != nil {
		return 0, err
	}
	return le.Uint64(reply), nil
}

func (g *Guest) call(kind uint32, payload []byte, files ...int) ([]byte, error) {
	if err := g.write(kind, 0, payload, files...); err != nil {
		return nil, err
	}
	reply, _, err := g.read(kind)
	return reply, err
}

func (g *Guest) write(kind, flags uint32, payload []byte, files ...int) error {
	var control []byte
	if len(files) > 0 {
		control = unix.UnixRights(files...)
	}
	header := le.AppendUint32(words(uint64(flags|1)<<32|uint64(kind)), uint32(len(payload)))
	_ = g.conn.SetDeadline(time.Now().Add(Timeout)) // the write reports a closed connection
	_, _, err := g.conn.WriteMsgUnix(append(header, payload...), control, nil)
	return err
}

// read reads a reply, which has at least 8 bytes, and its file if it has one.
func (g *Guest) read(kind uint32) (payload []byte, file *os.File, err error) {
	header, control := make([]byte, 12), make([]byte, unix.CmsgSpace(4))
	n, controlSize, _, _, err := g.conn.ReadMsgUnix(header, control)
	if err != nil {
		return nil, nil, fmt.Errorf("reply to message %d: %w", kind, err)
	}
	if messages, _ := unix.ParseSocketControlMessage(control[:controlSize]); len(messages) == 1 {
		if files, _ := unix.ParseUnixRights(&messages[0]); len(files) == 1 {
			file = os.NewFile(uintptr(files[0]), "reply")
		}
	}
	size := le.Uint32(header[8:])
	if n != len(header) || le.Uint32(header) != kind || size < 8 || size > PageSize {
		return nil, nil, fmt.Errorf("reply to message %d has the header %x", kind, header[:n])
	}
	payload = make([]byte, size)
	_, err = io.ReadFull(g.conn, payload)
	return payload, file, err
}
