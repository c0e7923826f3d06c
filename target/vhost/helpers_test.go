package vhost

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/blockstore/block"
	"pstorage/target/vhost/vhosttest"
)

const diskSize = 64 << 20

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func await(t testing.TB, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(vhosttest.Timeout); !done(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timeout while waiting for %s", what)
		}
	}
}

// disk is a device in memory that can hold requests back or fail them.
type disk struct {
	*block.Memory
	resumed, unheard, users atomic.Int32

	mu      sync.Mutex
	holds   func(*block.Request) bool
	fails   func(*block.Request) error
	held    []*block.Request
	info    block.VolumeInfo
	openErr error
}

func newDisk() *disk {
	return &disk{Memory: block.NewMemory(diskSize), info: block.VolumeInfo{ID: [16]byte{0xab, 9: 0xcd}, Contents: 1}}
}

func (d *disk) set(change func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change()
}

func (d *disk) open(context.Context, int) (block.Device, block.VolumeInfo, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.openErr == nil {
		d.users.Add(1)
	}
	return d, d.info, d.openErr
}

func (d *disk) Submit(batch []*block.Request) {
	for i, r := range batch {
		d.mu.Lock()
		if d.fails != nil {
			r.Err = d.fails(r)
		}
		held := d.holds != nil && d.holds(r)
		if held {
			d.held = append(d.held, r)
		}
		d.mu.Unlock()
		if !held {
			d.execute(batch[i : i+1])
		}
	}
}

func (d *disk) execute(one []*block.Request) {
	if one[0].Err != nil {
		block.CompleteAll(one)
	} else {
		d.Memory.Submit(one)
	}
}

func (d *disk) hold(op block.Op) {
	d.set(func() { d.holds = func(r *block.Request) bool { return r.Op == op } })
}

// takeHeld waits for n held requests, and holds no further ones.
func (d *disk) takeHeld(t testing.TB, n int) (held []*block.Request) {
	t.Helper()
	await(t, "held requests", func() bool {
		d.set(func() { held = d.held })
		return len(held) >= n
	})
	d.set(func() { held, d.held, d.holds = d.held, nil, nil })
	return held
}

func (d *disk) release(held []*block.Request) {
	for i := range held {
		d.execute(held[i : i+1])
	}
}

func (d *disk) Close() error                { d.users.Add(-1); return nil }
func (d *disk) OnLoss(func()) (stop func()) { return func() {} }
func (d *disk) Unheard()                    { d.unheard.Add(1) }
func (d *disk) Resumed()                    { d.resumed.Add(1) }

// rig is a socket with its disk.
type rig struct {
	*disk
	t      testing.TB
	socket *Socket
	path   string
	log    logBuffer
}

func socketPath(t testing.TB) string {
	dir, err := os.MkdirTemp("", "vhost") // the path of t.TempDir can be too long
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return filepath.Join(dir, "socket")
}

// serve starts a server, and checks at the end of the test that it has released everything.
func serve(t testing.TB, d *disk) *rig {
	r := &rig{disk: d, t: t, path: socketPath(t)}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: r.path, Net: "unix"})
	must(t, err)
	server := New(Config{WaitForSpace: true, Logger: r.log.logger()})
	r.socket = server.Serve(l, Export{Name: "disk", Open: d.open})
	users := d.users.Load()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), vhosttest.Timeout)
		defer cancel()
		must(t, r.socket.Close(ctx))
		if bytes, open := server.bytes.Load(), d.users.Load()-users; bytes != 0 || open > 0 {
			t.Errorf("%d bytes and %d handles are left", bytes, open)
		}
	})
	return r
}

func newGuest(t testing.TB, o vhosttest.Options) *vhosttest.Guest {
	g, err := vhosttest.New(o)
	must(t, err)
	t.Cleanup(func() { must(t, g.Close()) })
	return g
}

func (r *rig) connect(o vhosttest.Options) (*vhosttest.Guest, *vhosttest.Queue) {
	r.t.Helper()
	g := newGuest(r.t, o)
	must(r.t, g.Connect(r.path))
	return g, g.Queues[0]
}

// crash ends the connections without answers, as the death of the process does.
func (r *rig) crash() {
	r.socket.mu.Lock()
	defer r.socket.mu.Unlock()
	for s := range r.socket.sessions {
		s.fail(errShutdown)
	}
}

func read(offset, length int64) vhosttest.Request {
	return vhosttest.Request{Type: vhosttest.Read, Offset: offset, Length: length}
}

func write(offset, length int64) vhosttest.Request {
	return vhosttest.Request{Type: vhosttest.Write, Offset: offset, Length: length}
}

var flush = vhosttest.Request{Type: vhosttest.Flush}

func do(t testing.TB, q *vhosttest.Queue, r vhosttest.Request, want byte) {
	t.Helper()
	if status, err := q.Do(r); err != nil || status != want {
		t.Fatalf("%+v: status %d, error %v; want status %d", r, status, err, want)
	}
}

// answers kicks a queue and returns the slots of at least n answers.
func answers(t testing.TB, q *vhosttest.Queue, n int) (slots []int) {
	t.Helper()
	err := q.Kick()
	for err == nil && len(slots) < n {
		slots, err = q.Wait(slots)
	}
	must(t, err)
	return slots
}
