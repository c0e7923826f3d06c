package sim

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"pstorage/blockstore"
	"pstorage/meta/metapb"
	"pstorage/target/forward"
)

const (
	// attachTimeout limits one attempt to change an attachment.
	attachTimeout = 20 * time.Second
	// pauseTimeout is how long a guest may take to finish its requests before its host counts as hung.
	pauseTimeout = 3 * time.Second
)

// share opens a volume as a front end that shares it with others.
func (p *process) share(v *volume, timeout time.Duration) (*user, error) {
	s, name := p.host.s, p.host.name
	if p.node == nil {
		p.node = forward.New(forward.Config{Client: p.store, Logger: s.trace.logger(name), LeftOut: s.options.LeftOut,
			Listen: func() (net.Listener, error) {
				if isClosed(p.done) {
					return nil, errKilled
				}
				return s.net.listen(name + ":7000")
			},
			Dial: func(ctx context.Context, address string) (net.Conn, error) { return s.net.dial(ctx, name, address) }})
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	dev, err := p.node.Open(ctx, v.path, blockstore.OpenOptions{RoomWait: roomWait})
	if err != nil {
		return nil, err
	}
	return &user{p: p, v: v, dev: dev, number: s.next(&s.userNumber) + 1, stop: make(chan struct{})}, nil
}

// changeAttachment repeats a call about a host until it succeeds, or returns its last error.
func (s *Sim) changeAttachment(host string, call func(context.Context, metapb.AttachmentsClient, *metapb.HostName) error) error {
	admin, err := s.metaClient("admin")
	if err != nil {
		return err
	}
	defer admin.Close()
	for last := false; ; time.Sleep(time.Second) {
		ctx, cancel := context.WithTimeout(context.Background(), attachTimeout)
		err := call(ctx, metapb.NewAttachmentsClient(admin), &metapb.HostName{Name: host, Id: host})
		cancel()
		if err == nil || last {
			return err
		}
		last = s.stopping() || s.options.Script != nil
	}
}

func (s *Sim) attach(v *volume, host string) error {
	s.attached.Store(true)
	return s.changeAttachment(host, func(ctx context.Context, c metapb.AttachmentsClient, h *metapb.HostName) error {
		_, err := c.AttachVolume(ctx, &metapb.AttachVolumeRequest{Path: v.path, Host: h})
		return err
	})
}

// detach detaches a user's host by force. From then on the history allows none of the user's writes
// to take effect.
func (s *Sim) detach(u *user) error {
	err := s.changeAttachment(u.p.host.name, func(ctx context.Context, c metapb.AttachmentsClient, h *metapb.HostName) error {
		_, err := c.DetachVolume(ctx, &metapb.DetachVolumeRequest{Path: u.v.path, Host: h, Force: true})
		return err
	})
	if err == nil {
		s.history.fence(u.number)
	}
	s.trace.logf("sim", "detached %s: %v", u.p.host.name, err)
	return err
}

// guest is a user with its workers.
type guest struct {
	*user
	workers sync.WaitGroup
}

func (g *guest) run(r *rand.Rand, depth int, request func(*rand.Rand)) {
	for range depth {
		own := rand.New(rand.NewPCG(r.Uint64(), 1))
		g.workers.Go(func() { g.work(own, request) })
	}
}

// pause stops the workers, and reports whether they have finished in time.
func (g *guest) pause() bool {
	close(g.stop)
	done := make(chan struct{})
	go func() { g.workers.Wait(); close(done) }()
	select {
	case <-done:
		return true
	case <-time.After(pauseTimeout):
		return false
	}
}

// end ends the guest's process in whatever state it is.
func (g *guest) end() {
	if !isClosed(g.stop) {
		close(g.stop)
	}
	g.p.end()
	g.workers.Wait()
}

// migrate moves a guest from host to host. Only one host writes at a time, but the destination
// reads while the source still writes, and a fenced source keeps trying to write.
func (s *Sim) migrate() {
	r, v := rand.New(rand.NewPCG(s.options.Seed, 9)), s.allVolumes()[s.options.Seed%2]
	var guests [clientHosts]*guest
	var source *guest
	for n := 0; !s.stopping(); n++ {
		at := n % clientHosts
		if source != nil && guests[at] == source {
			continue
		}
		if guests[at] != nil {
			guests[at].end()
		}
		next, err := s.arrive(s.clients[at], v)
		if guests[at] = next; err != nil {
			s.trace.logf(s.clients[at].name, "%v", err)
			s.pause(time.Second)
			continue
		}
		next.run(r, 1, func(r *rand.Rand) { next.read(place(r, next.dev.Size())) })
		s.pause(time.Duration(r.Int64N(int64(2 * time.Second))))
		if source != nil && s.depart(source, next, r) != nil {
			break
		}
		source = next
		s.pause(time.Duration(r.Int64N(int64(4 * time.Second))))
	}
	for _, g := range guests {
		if g != nil {
			g.end()
		}
	}
}

// arrive attaches a host and opens the volume there.
func (s *Sim) arrive(host *clientHost, v *volume) (*guest, error) {
	if err := s.attach(v, host.name); err != nil {
		return nil, err
	}
	p, err := host.begin()
	if err != nil {
		return nil, err
	}
	u, err := p.share(v, openTimeout)
	if err != nil {
		p.end()
		return nil, err
	}
	if u.dev.(forward.Device).Forwarding() {
		s.done["forwarding"]++
	}
	return &guest{user: u}, nil
}

// depart passes the right to write from one guest to the next, in order or by force.
func (s *Sim) depart(source, next *guest, r *rand.Rand) error {
	if r.IntN(3) == 0 || !source.pause() || source.over.Load() {
		s.done["fence"]++
		err := s.detach(source.user)
		if err == nil {
			next.run(r, 1+r.IntN(maxDepth), next.request)
		}
		return err
	}
	s.done["migration"]++
	next.run(r, 1+r.IntN(maxDepth), next.request)
	s.pause(time.Duration(r.Int64N(int64(3 * time.Second))))
	s.trace.logf(source.p.host.name, "closes the volume: %v", source.dev.Close())
	return s.detach(source.user)
}

// forgetAttachments lets every client open the volumes again, for the checks at the end.
func (s *Sim) forgetAttachments() error {
	if !s.attached.Load() {
		return nil
	}
	admin, err := s.metaClient("admin")
	if err != nil {
		return err
	}
	defer admin.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 10*attachTimeout)
	defer cancel()
	service := metapb.NewAttachmentsClient(admin)
	list, err := service.ListAttachments(ctx, &metapb.ListAttachmentsRequest{})
	for _, a := range list.GetAttachments() {
		_, forced := service.DetachVolume(ctx, &metapb.DetachVolumeRequest{Path: a.Path, Host: a.Attachment.Host, Force: true})
		_, forgotten := service.DetachVolume(ctx, &metapb.DetachVolumeRequest{Path: a.Path, Host: a.Attachment.Host, Forget: true})
		err = errors.Join(err, forced, forgotten)
	}
	return err
}
