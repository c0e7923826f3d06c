package nvme

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"pstorage/blockstore/block"
	"pstorage/internal/chanmutex"
	"pstorage/meta/rules"
	"pstorage/target/internal/iometrics"
	"pstorage/target/internal/reservation"
	"pstorage/target/internal/san"
)

// unitKey identifies the data of a LUN.
type unitKey struct {
	id       [16]byte
	contents uint64
}

// unit is an open volume, which all controllers share.
type unit struct {
	key    unitKey
	users  int           // guarded by Server.mu
	opened chan struct{} // closed when the following fields are set, or err
	err    error

	dev       block.Device
	meter     *iometrics.Meter
	store     reservation.Store
	unobserve func()

	lost context.Context // ends when the volume has to be opened again
	lose context.CancelFunc

	saving chanmutex.Mutex

	mu           sync.Mutex
	reservations reservation.State
	paths        map[*path]struct{}
	writes       map[string]*[]*command // at the volume, by the NQN of their host
}

// openUnit returns the unit of a LUN, and opens the volume for its first user. Each call that
// succeeds is paired with one of releaseUnit.
func (s *Server) openUnit(ctx context.Context, l san.LUN) (*unit, error) {
	key := unitKey{l.ID, l.Contents}
	s.mu.Lock()
	u := s.units[key]
	if u == nil || u.lost.Err() != nil {
		u = &unit{key: key, opened: make(chan struct{}), paths: map[*path]struct{}{}, writes: map[string]*[]*command{}}
		u.lost, u.lose = context.WithCancel(context.Background())
		s.units[key] = u
		go u.open(s, l.Volume)
	}
	u.users++
	s.mu.Unlock()
	select {
	case <-u.opened:
		if u.err == nil {
			return u, nil
		}
		s.releaseUnit(u)
		return nil, u.err
	case <-ctx.Done():
		go s.releaseUnit(u)
		return nil, ctx.Err()
	}
}

// observable is a device that other front ends can have open too.
type observable interface {
	ObserveSharing(reservation.Observer) (stop func())
}

func (u *unit) open(s *Server, volume string) {
	defer close(u.opened)
	ctx, cancel := context.WithTimeout(s.ctx, loginTimeout)
	defer cancel()
	var info block.VolumeInfo
	if u.dev, info, u.err = s.cfg.Catalog.Open(ctx, volume); u.err != nil {
		u.lose()
		return
	}
	u.meter, u.store, u.unobserve = s.metrics.volumes.Meter(volume), s.guard.ForUnit(s.cfg.Reservations), func() {}
	if info.ReadOnly { // a snapshot has no lease to save reservations under
		u.store = &reservation.Memory{}
	}
	if shared, ok := u.dev.(observable); ok {
		u.unobserve = shared.ObserveSharing(u)
	}
	if (unitKey{info.ID, info.Contents}) != u.key {
		u.err = errors.New("its name belongs to another volume at the moment")
	} else {
		_, u.err = u.Refresh()
	}
	if u.err != nil {
		u.lose()
		u.err = errors.Join(u.err, u.close())
	}
}

func (u *unit) close() error {
	u.unobserve()
	u.meter.Release()
	return u.dev.Close()
}

// releaseUnit ends one use of a unit. The last one closes the volume.
func (s *Server) releaseUnit(u *unit) {
	<-u.opened
	s.mu.Lock()
	u.users--
	isLast := u.users == 0
	if isLast && s.units[u.key] == u {
		delete(s.units, u.key)
	}
	s.mu.Unlock()
	if !isLast || u.err != nil {
		return
	}
	if err := u.close(); err != nil {
		s.log.Warn("cannot close the volume", "err", err)
	}
}

// path is a controller's access to a unit.
type path struct {
	unit      *unit
	namespace *namespace
	writes    *[]*command // of its host; guarded by unit.mu
	isUsed    bool        // it has had a command; guarded by unit.mu
	closing   atomic.Bool // set under unit.mu
	commands  sync.WaitGroup
}

func (u *unit) attach(n *namespace) *path {
	u.mu.Lock()
	defer u.mu.Unlock()
	host := n.controller.who.Name
	if u.writes[host] == nil {
		u.writes[host] = new([]*command)
	}
	p := &path{unit: u, namespace: n, writes: u.writes[host]}
	u.paths[p] = struct{}{}
	return p
}

// detach admits no further command, and waits for those at the volume.
func (p *path) detach() {
	u := p.unit
	u.mu.Lock()
	p.closing.Store(true)
	u.mu.Unlock()
	p.commands.Wait()
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.paths, p)
	for other := range u.paths {
		if other.writes == p.writes {
			return
		}
	}
	delete(u.writes, p.namespace.controller.who.Name)
}

// uses reports whether the host has sent a command on this path, and on any of its paths.
func (p *path) uses() (here, anywhere bool) {
	p.unit.mu.Lock()
	defer p.unit.mu.Unlock()
	for other := range p.unit.paths {
		anywhere = anywhere || other.writes == p.writes && other.isUsed
	}
	return p.isUsed, anywhere
}

// admit registers a command with the volume. It returns pathError if the volume is not ready, and
// deferred for a write that has to wait until the queue is woken (NVMeOrder).
func (p *path) admit(c *command, q *queue) status {
	u := p.unit
	if c.span.to > u.dev.Size() {
		if p.namespace.isDisk {
			return outOfRange
		}
		return pathError // the device has yet to learn that the volume has grown
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case p.closing.Load():
		return pathError
	case c.req.Op != 0 && u.reservations.Conflicts(q.controller.registrant, c.req.Op == block.Read):
		return conflict
	case block.Modifies(&c.req):
		for _, earlier := range *p.writes {
			if c.span.overlaps(earlier.span) && c.overlaps(earlier) && !q.srv.cfg.LeftOut.Has(rules.NVMeOrder) {
				earlier.waiters = append(earlier.waiters, q.wake)
				return deferred
			}
		}
		*p.writes = append(*p.writes, c)
	}
	c.path, p.isUsed = p, true
	p.commands.Add(1)
	return success
}

func (c *command) overlaps(other *command) bool {
	return slices.ContainsFunc(c.extents, func(e extent) bool { return slices.ContainsFunc(other.extents, e.overlaps) })
}

// leave ends an admitted command.
func (p *path) leave(c *command) {
	defer p.commands.Done()
	if !block.Modifies(&c.req) {
		return
	}
	p.unit.mu.Lock()
	i := slices.Index(*p.writes, c)
	*p.writes = slices.Delete(*p.writes, i, i+1)
	waiters := c.waiters
	c.waiters = nil
	p.unit.mu.Unlock()
	for _, wake := range waiters {
		wake()
	}
}

// flush makes the writes to the volume durable.
func (p *path) flush() error {
	done := make(completion, 1)
	p.unit.dev.Submit([]*block.Request{{Op: block.Flush, Done: done}})
	err := <-done
	if errors.Is(err, block.ErrLostWrites) {
		block.Unheard(p.unit.dev)
	}
	return err
}

type completion chan error

// Complete implements block.Completer.
func (c completion) Complete(batch []*block.Request) { c <- batch[0].Err }
