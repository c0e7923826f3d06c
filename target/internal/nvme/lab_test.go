package nvme

import (
	"bytes"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"pstorage/blockstore/block"
	"pstorage/internal/claim"
	host "pstorage/itest/harness/nvme"
	"pstorage/target/internal/reservation"
	"pstorage/target/internal/san"
)

const (
	testName     = "nqn.2014-04.com.pstorage:test"
	hostA, hostB = "nqn.2027-01.com.example:a", "nqn.2027-01.com.example:b"
	testSize     = 64 << 20
)

var testPortal = &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 4420}

// lab is a server with one subsystem, whose LUNs all show one volume.
type lab struct {
	t      *testing.T
	server *Server
	config Config
	data   *block.Memory
	dial   func() (net.Conn, error)

	mu        sync.Mutex
	info      san.Target
	opens     int              // minus closes
	submitted []block.Request  // copies of the changes
	holding   bool             // changes are held back
	held      []*block.Request // in the order of their submission
	full      bool             // changes find no space
	onSubmit  func()
}

// inLab runs a test in virtual time.
func inLab(t *testing.T, test func(*testing.T, *lab)) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t)
		l.start()
		test(t, l)
	})
}

func newLab(t *testing.T) *lab {
	l := &lab{t: t, data: block.NewMemory(2 * testSize), info: san.Target{Name: testName, Portals: []san.Portal{{Address: testPortal.String()}},
		LUNs: []san.LUN{{Number: 1, Volume: "v", ID: [16]byte{1}, Contents: 1}}, Settings: map[int]san.LUNSettings{1: {Size: testSize}}}}
	l.config = Config{Catalog: volumes{l}, Targets: l, Watch: func(string) {}, Reservations: &reservation.Memory{}, Claims: &claim.Memory{}}
	return l
}

// start replaces the server by one that is reached through pipes.
func (l *lab) start() {
	pipes := &pipeListener{make(chan net.Conn), make(chan struct{}), sync.Once{}}
	l.dial = pipes.dial
	l.serve(pipes)
}

func (l *lab) serve(listener net.Listener) {
	if l.server != nil {
		must(l.t, l.server.Shutdown(l.t.Context()))
	}
	server := New(l.config)
	l.server = server
	go server.Serve(listener)
	l.t.Cleanup(func() {
		l.release()
		must(l.t, server.Shutdown(context.Background()))
	})
}

func (l *lab) List(ctx context.Context) ([]san.Target, error) {
	info, err := l.Lookup(ctx, testName)
	return []san.Target{info}, err
}

func (l *lab) Lookup(_ context.Context, name string) (san.Target, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if name != testName {
		return san.Target{}, block.ErrNotFound
	}
	return l.info, nil
}

// change edits the description, and waits until the server is idle again.
func (l *lab) change(edit func(*san.Target)) {
	l.mu.Lock()
	l.info.LUNs = slices.Clone(l.info.LUNs)
	edit(&l.info)
	l.mu.Unlock()
	must(l.t, l.server.Changed(l.t.Context(), testName))
	synctest.Wait()
}

func (l *lab) try(o host.Options) (*host.Controller, error) {
	if o.Dial = l.dial; o.Subsystem == "" {
		o.Subsystem = testName
	}
	c, err := host.Connect(o)
	if err == nil {
		l.t.Cleanup(c.Close)
	}
	return c, err
}

func (l *lab) connect(name string) *host.Controller {
	l.t.Helper()
	c, err := l.try(host.Options{Host: name})
	must(l.t, err)
	return c
}

func (l *lab) setFull(full bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.full = full
}

func (l *lab) hold() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.holding = true
}

// release executes the held changes in reverse order, which a volume is free to do.
func (l *lab) release() {
	l.mu.Lock()
	held := l.held
	l.held, l.holding = nil, false
	l.mu.Unlock()
	for _, r := range slices.Backward(held) {
		l.data.Submit([]*block.Request{r})
	}
}

func (l *lab) counts() (opens, changes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.opens, len(l.submitted)
}

type volumes struct{ *lab }

func (volumes) List(context.Context) ([]block.VolumeInfo, error) { return nil, nil }

func (v volumes) Open(context.Context, string) (block.Device, block.VolumeInfo, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.opens++
	return device(v), block.VolumeInfo{ID: v.info.LUNs[0].ID, Contents: v.info.LUNs[0].Contents}, nil
}

type device struct{ *lab }

func (d device) Size() int64 { return d.data.Size() }

func (d device) Extents(ctx context.Context, offset, length int64, limit int) ([]block.Extent, error) {
	return d.data.Extents(ctx, offset, length, limit)
}

func (d device) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.opens--
	return nil
}

func (d device) Submit(batch []*block.Request) {
	for _, r := range batch {
		d.mu.Lock()
		isHeld := d.holding && block.Modifies(r)
		isRefused := d.full && block.Modifies(r)
		if block.Modifies(r) {
			d.submitted = append(d.submitted, block.Request{Op: r.Op, Flags: r.Flags})
		}
		if isHeld {
			d.held = append(d.held, r)
		}
		d.mu.Unlock()
		if d.onSubmit != nil {
			d.onSubmit()
		}
		if isRefused {
			r.Err = block.ErrNoSpace
			block.CompleteAll([]*block.Request{r})
		} else if !isHeld {
			d.data.Submit([]*block.Request{r})
		}
	}
}

type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

type portalConn struct{ net.Conn }

func (portalConn) LocalAddr() net.Addr { return testPortal }

func (p *pipeListener) dial() (net.Conn, error) {
	ours, theirs := net.Pipe()
	p.conns <- portalConn{theirs}
	return ours, nil
}

func (p *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipeListener) Addr() net.Addr { return testPortal }

func (p *pipeListener) Close() error {
	p.once.Do(func() { close(p.closed) })
	return nil
}

func must(t *testing.T, err error) {
	t.Helper()
	expect(t, err, nil)
}

func expect(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

func filled(value byte, size int) []byte { return bytes.Repeat([]byte{value}, size) }

func expectData(t *testing.T, q *host.Queue, lba uint64, want []byte) {
	t.Helper()
	read := host.Read(1, lba, len(want))
	if must(t, q.Do(read)); !bytes.Equal(read.In, want) {
		t.Fatalf("LBA %d differs at byte %d", lba, block.Mismatch(read.In, want))
	}
}

func expectNamespaces(t *testing.T, c *host.Controller, want ...uint32) {
	t.Helper()
	if ids, err := c.Namespaces(); err != nil || !slices.Equal(ids, want) {
		t.Fatalf("namespaces %v (%v), want %v", ids, err, want)
	}
}

// expectEvent waits for an event, and returns its log page.
func expectEvent(t *testing.T, c *host.Controller, page byte) []byte {
	t.Helper()
	event, log := host.Event(), host.Log(page, 4096)
	if must(t, c.Admin.Do(event)); byte(event.Result>>16) != page {
		t.Fatalf("event %#x, want one for page %#x", event.Result, page)
	}
	must(t, c.Admin.Do(log))
	return log.In
}
