package consensus

import (
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// port connects a node to the others in memory.
type port struct {
	all      *nodes
	index    int
	accepted chan net.Conn
	closed   chan struct{}
	rate     atomic.Int64 // bytes per second at which each connection receives; 0: unlimited
	mtu      atomic.Int64 // a connection fails when it receives more at once; 0: unlimited
	down     atomic.Bool  // connections from and to it fail

	mu    sync.Mutex
	conns []net.Conn
}

func newPort(all *nodes, index int) *port {
	return &port{all: all, index: index, accepted: make(chan net.Conn), closed: make(chan struct{})}
}

func (p *port) address() raft.ServerAddress { return raft.ServerAddress(strconv.Itoa(p.index)) }
func (p *port) Addr() net.Addr              { return &net.UnixAddr{Name: string(p.address())} }

func (p *port) Close() error {
	close(p.closed)
	return nil
}

// hangUp closes all connections that the port has opened.
func (p *port) hangUp() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		_ = c.Close()
	}
}

func (p *port) Accept() (net.Conn, error) {
	select {
	case c := <-p.accepted:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *port) Dial(address raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	index, err := strconv.Atoi(string(address))
	if err != nil {
		return nil, err
	}
	to := p.all.ports[index]
	near, far := net.Pipe()
	p.mu.Lock()
	p.conns = append(p.conns, near)
	p.mu.Unlock()
	select {
	case to.accepted <- far:
		return &wire{near, p, to}, nil
	case <-to.closed:
		return nil, syscall.ECONNREFUSED
	}
}

// wire applies the faults of two ports to the requests between them.
type wire struct {
	net.Conn
	from, to *port
}

func (w *wire) Write(b []byte) (int, error) {
	if mtu := w.to.mtu.Load(); w.from.down.Load() || w.to.down.Load() || mtu > 0 && int64(len(b)) > mtu {
		return 0, syscall.ECONNRESET
	}
	if rate := w.to.rate.Load(); rate > 0 {
		time.Sleep(time.Duration(int64(len(b)) * int64(time.Second) / rate))
	}
	return w.Conn.Write(b)
}
