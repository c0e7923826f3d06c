package datapath

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"time"

	"pstorage/admin"
	"pstorage/target/nbd/attach"
)

const (
	// deadTimeout is how long requests wait for the server to return before they fail.
	deadTimeout    = 10 * time.Minute
	maxConnections = 4
)

// nbdDevice is a device of the kernel's NBD client.
type nbdDevice struct {
	server *Server
	Request
	path  string
	stop  context.CancelFunc // ends the supervisor
	ended chan struct{}      // closed when the supervisor has ended
	err   error              // why; set before ended is closed
}

func (s *Server) kernel() (*attach.Host, error) {
	host, err := s.Kernel()
	if errors.Is(err, attach.ErrNoModule) {
		return nil, admin.Errorf(admin.Refused, `the nbd kernel module is not loaded; run "modprobe nbd" on the node, and load the module at boot`)
	}
	return host, err
}

// findNBD reports whether the kernel has a device for a volume.
func (s *Server) findNBD(name string) (host *attach.Host, found bool, err error) {
	if host, err = s.kernel(); err != nil {
		return nil, false, err
	}
	found, err = host.IsMapped(name)
	return host, found, err
}

func (s *Server) mapNBD(ctx context.Context, r Request) (mapping, error) {
	host, found, err := s.findNBD(r.Name)
	if err != nil {
		return nil, err
	}
	if found { // its cached writes may be from any earlier attachment
		return nil, admin.Errorf(admin.Refused, `%s is already mapped on this host; run "pstorage nbd unmap"`, r.Name)
	}
	if err := s.save(record{Request: r, Kind: NBD}); err != nil {
		return nil, err
	}
	d, err := s.supervise(host, r)
	if err != nil {
		return nil, err
	}
	if err := s.verify(ctx, r); err != nil {
		if d.unmap(s.ctx) != nil {
			d.leave() // marks it as failed
			return d, err
		}
		return nil, err
	}
	s.Logger.Info("mapped", "volume", r.Name, "device", d.path)
	return d, nil
}

// resumeNBD takes over a device. Its supervisor verifies the attachment before it reconnects.
func (s *Server) resumeNBD(r Request) (*nbdDevice, error) {
	host, found, err := s.findNBD(r.Name)
	if err != nil {
		return nil, err
	}
	if found && r.Overlay {
		if err := s.overlays.resume(r); err != nil { // the device can still be unmapped
			s.Logger.Error("cannot reconnect a device without its overlay; restart its containers", "volume", r.Name, "error", err)
		}
	}
	if found {
		return s.supervise(host, r)
	}
	gone := &nbdDevice{server: s, Request: r, stop: func() {}, ended: make(chan struct{})}
	close(gone.ended)
	return gone, nil
}

// supervise maps a volume or adopts its device, and keeps the device connected.
func (s *Server) supervise(host *attach.Host, r Request) (*nbdDevice, error) {
	ctx, stop := context.WithCancel(s.ctx)
	d, ready := &nbdDevice{server: s, Request: r, stop: stop, ended: make(chan struct{})}, make(chan string, 1)
	server := s.NBDServer
	if r.Overlay {
		server = "unix:" + overlaySocket(s.Directory)
	}
	m := attach.Mapping{Volume: r.Name, Servers: []string{server}, Connections: min(maxConnections, runtime.NumCPU()), DeadTimeout: deadTimeout,
		Log: s.Logger, Verify: func(ctx context.Context) error { return s.verify(ctx, r) }}
	go func() {
		defer close(d.ended)
		defer close(ready)
		defer stop()
		d.err = host.Map(ctx, m, func(mapped attach.Record) { ready <- mapped.Device })
	}()
	if d.path = <-ready; d.path == "" {
		return nil, cmp.Or(d.err, context.Canceled)
	}
	return d, nil
}

func (d *nbdDevice) state() (path, failure string) {
	select {
	case <-d.ended:
	default:
		return d.path, ""
	}
	if _, found, err := d.server.findNBD(d.Name); found || err != nil { // otherwise the path may be another volume's by now
		path = d.path
	}
	return path, cmp.Or(d.err, errors.New("the device was disconnected")).Error()
}

// refreshSize has nothing to do, because the supervisor polls the size.
func (d *nbdDevice) refreshSize() error { return nil }

func (d *nbdDevice) unmap(ctx context.Context) error {
	host, found, err := d.server.findNBD(d.Name)
	if err == nil && found {
		if err = d.server.flush(ctx, d.Request, d.path); err == nil {
			_, err = host.Unmap(ctx, d.Name, true)
		}
	}
	if err != nil && !errors.Is(err, attach.ErrNotMapped) {
		return err
	}
	d.leave()
	return nil
}

func (d *nbdDevice) leave() {
	d.stop()
	<-d.ended
}
