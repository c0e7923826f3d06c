package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/meta/hapb"
	"pstorage/target"
	"pstorage/target/forward"
)

// targetRoomWait is the default of targetd's --fail-on-nospace.
const targetRoomWait = 20 * time.Second

// targetHost is a machine that runs targetd. Its name is its address, in a subnet of its own.
type targetHost struct {
	*clientHost
	daemon    *targetDaemon               // nil: it does not run
	killed    sync.WaitGroup              // ends the goroutines of its earlier processes
	unplugged atomic.Bool                 // the link of its portal is down
	onRelay   atomic.Pointer[func(*conn)] // called once, before it relays the next request
}

func (s *Sim) newTargetHost(number int) *targetHost {
	h := &targetHost{clientHost: s.newClientHost(number)}
	h.name = fmt.Sprintf("10.0.%d.1", number)
	s.clients = append(s.clients, h.clientHost)
	return h
}

func (h *targetHost) start() error {
	p, err := h.begin()
	if err != nil {
		return err
	}
	log, id := h.s.trace.logger(h.name), h.identity()
	id.Place = h.name
	d := &targetDaemon{process: p, on: h, volumes: target.NewVolumes(p.store, p.meta, targetRoomWait)}
	d.volumes.ShareThrough(forward.New(forward.Config{Client: p.store, Logger: log, Dial: d.dialOwner,
		Listen: func() (net.Listener, error) { return d.Listen(h.name + ":7000") }}))
	r := &target.Registered{Host: h.name, HostName: h.name, HostID: h.name, Network: d, HA: &target.HA{
		Client: hapb.NewHAClient(p.meta), Lease: p.store.NodeLease(), Served: p.store.Requests, Folder: h.records(id.Incarnation),
		Hello: &hapb.Hello{HostId: h.name, Name: h.name, Place: id.Place, Client: id.ID[:], Incarnation: id.Incarnation}}}
	r.Follow(p.meta, id, d.volumes)
	if d.server, err = target.Start(context.Background(), target.Config{Catalog: d.volumes, Registered: r, Logger: log}); err == nil {
		h.daemon = d
	}
	return err
}

// records returns the directory for one process's HA records.
func (h *targetHost) records(incarnation uint64) string {
	return filepath.Join(h.s.dir, fmt.Sprint(h.name, "-", incarnation))
}

// kill kills targetd, if it runs. With power, its records and its data in flight are lost.
func (h *targetHost) kill(power bool) {
	d := h.daemon
	if d == nil {
		return
	}
	h.daemon = nil
	if d.die(power); !power {
		_ = os.Rename(h.records(h.incarnation), h.records(h.incarnation+1)) // it may have none
	}
	_ = d.meta.Close()
	h.killed.Go(func() { _ = d.store.Close() })
	h.killed.Go(func() { _ = errors.Join(d.server.Close(context.Background()), d.volumes.Close()) })
}

// targetDaemon is one process of a targetHost.
type targetDaemon struct {
	*process
	on      *targetHost
	server  *target.Daemon
	volumes *target.Volumes
}

// Listen implements target.Network.
func (d *targetDaemon) Listen(address string) (net.Listener, error) {
	if isClosed(d.done) {
		return nil, errKilled
	}
	return d.on.s.net.listen(address)
}

// Links implements target.Network.
func (d *targetDaemon) Links([]netip.Addr) *hapb.Links {
	return &hapb.Links{Links: []*hapb.Link{{Name: "eth0", Up: !d.on.unplugged.Load(), Networks: []string{d.on.name + "/24"}}}}
}

// DialContext implements target.Network.
func (d *targetDaemon) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	if isClosed(d.done) {
		return nil, errKilled
	}
	return d.on.s.net.dial(ctx, d.on.name, address)
}

func (d *targetDaemon) dialOwner(ctx context.Context, address string) (net.Conn, error) {
	c, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return relayConn{c.(*conn), d.on}, nil
}

// relayConn lets a fault begin between the owner's invitation and the relayed request.
type relayConn struct {
	*conn
	host *targetHost
}

func (c relayConn) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte(sanTarget)) {
		if fault := c.host.onRelay.Swap(nil); fault != nil {
			(*fault)(c.conn)
		}
	}
	return c.conn.Write(b)
}
