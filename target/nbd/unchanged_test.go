package nbd

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
)

// polledDevice can grow, and can be fenced.
type polledDevice struct {
	block.Device
	growth atomic.Int64
	fenced atomic.Bool
}

func (d *polledDevice) Size() int64 { return d.Device.Size() + d.growth.Load() }

func (d *polledDevice) Submit(batch []*block.Request) {
	if !d.fenced.Load() {
		d.Device.Submit(batch)
		return
	}
	for _, r := range batch {
		r.Err = block.ErrDetached
	}
	block.CompleteAll(batch)
}

// polled is a server in virtual time with one connection in transmission, whose identity is 1.
type polled struct {
	server *Server
	device *polledDevice
	conn   *conn
}

const polledSize = 1 << 20

func newPolled(t *testing.T) polled {
	p := polled{server: New(Config{}), device: &polledDevice{Device: block.NewMemory(polledSize)}}
	p.conn = &conn{device: p.device}
	p.server.identified[Identity{1}] = &identifiedConn{conn: p.conn}
	p.server.heartbeat()
	t.Cleanup(p.server.beginShutdown)
	return p
}

// poll returns the server's answer, and how long it took.
func (p polled) poll(t *testing.T, id Identity, size int64) (unchanged bool, took time.Duration) {
	near, far := net.Pipe()
	p.server.admit(far)
	d, began := newClientHandshake(t.Context(), near), time.Now()
	if err := d.greet(); err != nil {
		t.Fatal(errors.Join(err, near.Close()))
	}
	return d.staysUnchanged(id, size), time.Since(began)
}

func TestALongPollIsRefusedAtOnceIfItIsOutOfDate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPolled(t)
		if unchanged, took := p.poll(t, Identity{1}, polledSize/2); unchanged || took > 0 {
			t.Errorf("an old size: unchanged: %v after %v", unchanged, took)
		}
		if unchanged, took := p.poll(t, Identity{2}, polledSize); unchanged || took > 0 {
			t.Errorf("an unknown connection: unchanged: %v after %v", unchanged, took)
		}
		if unchanged, took := p.poll(t, Identity{1}, polledSize); !unchanged || took != longPoll {
			t.Errorf("the current state: unchanged: %v after %v", unchanged, took)
		}
	})
}

func TestALongPollEndsWithinAHeartbeatOfAChange(t *testing.T) {
	const changeAfter = longPoll/2 + time.Millisecond
	for name, change := range map[string]func(polled){
		"growth":   func(p polled) { p.device.growth.Store(polledSize) },
		"fencing":  func(p polled) { p.device.fenced.Store(true) },
		"hang-up":  func(p polled) { p.conn.ending.Store(true) },
		"shutdown": func(p polled) { p.server.beginShutdown() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newPolled(t)
				time.AfterFunc(changeAfter, func() { change(p) })
				unchanged, took := p.poll(t, Identity{1}, polledSize)
				if unchanged || took < changeAfter || took > changeAfter+heartbeatInterval {
					t.Errorf("unchanged: %v after %v", unchanged, took)
				}
			})
		})
	}
}
