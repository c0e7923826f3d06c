package registry

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/targetpb"
	"pstorage/target/forward/forwardpb"
	"pstorage/target/internal/san"
)

// Every host with a portal of a spanning target serves it. The host is active while the registry
// names it as the owner and high availability admits the target there, and otherwise on standby.
//
// Initiators believe what any path says about all paths. A host that has lost its lease therefore
// ends the sessions, and refuses logins until it has heard from the registry again.

const (
	leaseCheckInterval = 250 * time.Millisecond
	pingInterval       = time.Second
)

// Relay carries the requests of standby paths between hosts (forward.Relay).
type Relay interface {
	Address() string
	Send(ctx context.Context, address string, r *forwardpb.Relayed) (*forwardpb.RelayReply, error)
}

// ownership is what the registry says about the owner of a spanning target.
type ownership struct {
	host      string
	elsewhere bool     // another host is the owner
	groups    []uint16 // the owner's portal groups
	address   string   // of its Relay; empty: not known
}

// spanning has the state of an Agent's spanning targets. Agent.mu guards it.
type spanning struct {
	agent *Agent
	once  sync.Once // starts the goroutines

	lapses      uint64            // counts the checks that have found the lease lapsed
	answered    uint64            // lapses at the start of the last successful call to the registry
	synced      uint64            // answered, once the served targets follow that answer
	address     string            // of this host's Relay
	unreachable map[string]string // why, by the addresses of owners
}

// isActive reports whether this host may have the target's volumes open. Agent.mu is held.
func (s *spanning) isActive(d *description) bool {
	return !d.owner.elsewhere && s.agent.admits(&d.info) && !s.agent.isPaused(&d.info)
}

// hasLapsed reports whether the host is without its lease. Agent.mu is held.
func (s *spanning) hasLapsed() bool { return s.agent.moving.joined && !s.agent.cfg.Leased() }

// isOutdated reports whether the owner may have changed unnoticed. Agent.mu is held.
func (s *spanning) isOutdated(d *description) bool {
	return s.hasLapsed() || s.synced != s.lapses && !s.isActive(d)
}

// setRole completes a description with the states of its portal groups. Agent.mu is held.
func (s *spanning) setRole(d *description, info *san.Target) {
	info.Standby, info.Groups = !s.isActive(d), info.PortGroups()
	for i, g := range info.Groups {
		switch {
		case !slices.Contains(d.owner.groups, g.Tag):
			info.Groups[i].State = san.Standby
		case info.Standby && !d.owner.elsewhere:
			info.Groups[i].State = san.Transitioning
		}
	}
}

// report adds the host's role to the report of a target. Agent.mu is held.
func (s *spanning) report(e *servedTarget, to *targetpb.Served) {
	to.Standby = !s.isActive(e.description)
	for i, p := range e.info.Portals {
		if slices.Contains(e.absent, p.Address) {
			to.Absent = append(to.Absent, uint32(i))
		}
	}
	switch why := s.unreachable[e.owner.address]; {
	case !e.owner.elsewhere:
	case s.hasLapsed():
		to.Running, to.Failure = false, "its lease has expired"
	case why != "" && relays(e.description):
		to.Running, to.Failure = false, "cannot reach the active host: "+why
	}
}

// relays reports whether this host sends some commands of a target to its owner.
func relays(d *description) bool { return d.owner.elsewhere && protocolOf(d.info.Name) == iSCSI }

// beginSync completes a request to the registry, and returns the count of lapses.
func (s *spanning) beginSync(request *targetpb.SyncRequest) uint64 {
	s.agent.mu.Lock()
	defer s.agent.mu.Unlock()
	if request.RelayAddress = s.address; s.synced != s.lapses && !s.hasLapsed() {
		request.WaitMs = 0
	}
	return s.lapses
}

// served returns the spanning targets that are not ending. Agent.mu is held.
func (s *spanning) served() (all []*description) {
	for _, e := range s.agent.served {
		if e.info.Spanning && !e.ending {
			all = append(all, e.description)
		}
	}
	return all
}

// start begins to watch the lease and the owners, unless that has begun.
func (s *spanning) start() {
	s.once.Do(func() {
		s.agent.wg.Go(s.watchLease)
		s.agent.wg.Go(s.watchOwners)
	})
}

func (s *spanning) watchLease() {
	for lapsed := false; retry.Sleep(s.agent.ctx, leaseCheckInterval) == nil; {
		before := lapsed
		if lapsed = s.checkLease(); before && !lapsed {
			s.agent.actSoon()
		}
	}
}

// checkLease ends the sessions if the lease has lapsed, and reports whether it has.
func (s *spanning) checkLease() bool {
	a := s.agent
	a.mu.Lock()
	var cut []*description
	lapsed := s.hasLapsed()
	if lapsed {
		s.lapses++
		cut = s.served()
	}
	a.mu.Unlock()
	for _, d := range cut {
		a.serverOf(d.info.Name).Cut(d.info.Name)
	}
	return lapsed
}

// watchOwners publishes the address of the Relay, and finds the owners that it cannot reach.
func (s *spanning) watchOwners() {
	a := s.agent
	for pause := time.Duration(0); retry.Sleep(a.ctx, pause) == nil; pause = min(2*pause+10*time.Millisecond, pingInterval) {
		address := a.cfg.Relay.Address()
		a.mu.Lock()
		if s.address != address {
			s.address = address
			a.actSoon()
		}
		all := s.served()
		a.mu.Unlock()
		s.ping(all)
	}
}

func (s *spanning) ping(all []*description) {
	a, failures := s.agent, map[string]string{}
	for _, d := range all {
		if _, done := failures[d.owner.address]; relays(d) && !done {
			reply, err := s.send(a.ctx, d.owner.address, &forwardpb.Relayed{})
			if failures[d.owner.address] = reply.GetRefusal(); err != nil {
				failures[d.owner.address] = err.Error()
			}
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if !maps.Equal(s.unreachable, failures) {
		s.unreachable = failures
		a.wakeUp()
	}
}

func (s *spanning) send(ctx context.Context, address string, r *forwardpb.Relayed) (*forwardpb.RelayReply, error) {
	if address == "" {
		return &forwardpb.RelayReply{Refusal: "its address is not known yet"}, nil
	}
	return s.agent.cfg.Relay.Send(ctx, address, r)
}

// Relay implements iscsi.Relay.
func (a *Agent) Relay(ctx context.Context, r *forwardpb.Relayed) (*forwardpb.RelayReply, error) {
	var address string
	a.mu.Lock()
	if d := a.want[r.Target]; d != nil && d.owner.elsewhere {
		address = d.owner.address
	}
	why := a.spanning.unreachable[address]
	a.mu.Unlock()
	if why != "" { // or each login would dial once for every LUN
		return &forwardpb.RelayReply{Refusal: why}, nil
	}
	return a.spanning.send(ctx, address, r)
}

// standBy closes the volumes of a target that is no longer admitted. Its sessions stay, unless
// their commands hang.
func (s *spanning) standBy(ctx context.Context, d *description) error {
	a := s.agent
	drain, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	_, err := a.serverOf(d.info.Name).Leave(drain, &d.info)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		a.serverOf(d.info.Name).Cut(d.info.Name)
	}
	released := make(chan struct{})
	go func() {
		defer close(released)
		a.releaseAll(d, err != nil)
	}()
	select {
	case <-released:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
