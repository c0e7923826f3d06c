package netio

import (
	"io"
	"net"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"pstorage/cs/wire/polling"
)

// ReceiveBuffer holds the longest PDU that a server accepts, and many short ones.
const ReceiveBuffer = 320 << 10

// Receiver reads from a connection. It has a buffer only while there is something to read, so an
// idle session holds none.
type Receiver struct {
	// Soon says that no command is under way, so the client sends next.
	Soon bool

	conn net.Conn
	raw  syscall.RawConn // nil: not a socket of the operating system
	try  func(fd uintptr) bool

	pooled     *[]byte // rx, as the pool has it
	rx         []byte
	head, tail int // unread part of rx
	n          int // result of try
	err        error
	waited     bool // for a client on this host
	local      bool // the client is on this host
	yielder    yielder
	polling    polling.Reader
}

var receiveBuffers = sync.Pool{New: func() any { b := make([]byte, ReceiveBuffer); return &b }}

// Init attaches the receiver to a connection.
func (r *Receiver) Init(c net.Conn) {
	r.conn = c
	if sc, ok := c.(syscall.Conn); ok {
		r.raw, _ = sc.SyscallConn()
	}
	r.local = withinHost(c)
	r.try = r.attempt
}

func (r *Receiver) equip() {
	if r.rx == nil {
		r.pooled = receiveBuffers.Get().(*[]byte)
		r.rx = *r.pooled
	}
}

// rest returns the buffer to the pool if it is empty.
func (r *Receiver) rest() {
	if r.head == r.tail && r.rx != nil {
		receiveBuffers.Put(r.pooled)
		r.pooled, r.rx, r.head, r.tail = nil, nil, 0, 0
	}
}

// Fill reads what has arrived, at least one byte. It waits without a buffer.
func (r *Receiver) Fill() (int, error) {
	if r.raw == nil {
		r.equip()
		n, err := r.conn.Read(r.rx[r.tail:])
		r.tail += n
		return n, err
	}
	if err := r.raw.Read(r.try); err != nil {
		return 0, err
	}
	r.tail += r.n
	return r.n, r.err
}

// attempt reads once. It returns false if nothing has arrived yet.
func (r *Receiver) attempt(fd uintptr) bool {
	if r.waited {
		r.waited = false
		r.yielder.wake()
	}
	r.equip()
	for {
		n, e := polling.Receive(fd, r.rx[r.tail:])
		if e != unix.EAGAIN {
			r.polling.Came()
		}
		switch {
		case e == unix.EINTR:
			continue
		case e == unix.EAGAIN:
			if r.Soon && r.polling.Again() {
				continue
			}
			r.rest()
			r.waited = r.local
			return false
		case e != 0:
			r.n, r.err = 0, e
		case n == 0:
			r.n, r.err = 0, io.EOF
		default:
			r.n, r.err = n, nil
		}
		return true
	}
}

// Unread returns the bytes that have arrived. They are valid until the next Compact or Fill.
func (r *Receiver) Unread() []byte { return r.rx[r.head:r.tail] }

// Skip marks n bytes as read.
func (r *Receiver) Skip(n int) { r.head += n }

// Compact moves the unread bytes to the front of the buffer.
func (r *Receiver) Compact() {
	if r.head == r.tail {
		r.head, r.tail = 0, 0
	} else if r.head > 0 {
		r.tail = copy(r.rx, r.Unread())
		r.head = 0
	}
}
