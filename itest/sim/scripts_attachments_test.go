package sim

import (
	"errors"
	"slices"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/target/forward"
)

// A guest migrates from host to host, in order or after its host was fenced.
func TestMigratingGuestsHoldThroughFaults(t *testing.T) {
	effort.Slow(t)
	done := map[string]int{}
	for _, faults := range [][]Fault{nil, slices.Concat(NetworkFaults, MetaFaults, ClientFaults), slices.Concat(Faults, FullFaults)} {
		for _, seed := range seeds(t, 2) {
			r := Run(t, Options{Seed: seed, Faults: faults, Migrations: true, Snapshots: seed%3 == 0, Brief: true, Time: 45 * time.Second})
			report(t, seed, r)
			for kind, n := range r.Done {
				done[kind] += n
			}
		}
	}
	t.Logf("done: %v", done)
	if done["forwarding"] == 0 || done["migration"] == 0 || done["fence"] == 0 {
		t.Errorf("some events did not occur: %v", done)
	}
}

// attachedHost attaches a new host, and opens a volume there.
func (s *stage) attachedHost(v *volume) *actor {
	host := s.newClientHost(len(s.actors) + 1)
	s.clients = append(s.clients, host)
	s.need(s.attach(v, host.name))
	return s.shareOn(host, v)
}

// shareOn starts a front end on a host, and opens a volume.
func (s *stage) shareOn(host *clientHost, v *volume) *actor {
	p, err := host.begin()
	s.need(err)
	a := &actor{user: &user{p: p, v: v}, s: s}
	s.actors = append(s.actors, a)
	u, err := p.share(v, stepTimeout)
	s.need(err)
	a.user = u
	return a
}

// reconnects: a host was cut off and detached, and another has written and left. The first comes
// back, and its guest connects again.
func reconnects(s *stage) {
	v := s.volumes[0]
	a := s.attachedHost(v)
	a.does(a.writes(0, few...))
	s.net.freeze(a.p.host.name, true)
	s.need(s.detach(a.user))
	b := s.attachedHost(v)
	b.does(b.writes(0, few...))
	b.closes()
	s.need(s.detach(b.user))
	s.net.freeze(a.p.host.name, false)
	if again, err := a.p.share(v, stepTimeout); err == nil {
		again.number = a.number
		again.put(0, blockSectors, false)
	}
}

// pausedHolder: a holder's machine is paused with its clock. When it resumes it still trusts its
// lease, so the chunk servers must refuse its epoch.
func pausedHolder(s *stage) {
	v := s.volumes[0]
	a := s.attachedHost(v)
	a.does(a.writes(0, few...))
	file, epoch, _ := a.dev.(interface {
		Lease() (uint64, uint64, [16]byte)
	}).Lease()
	s.net.freeze(a.p.host.name, true)
	s.need(s.detach(a.user))
	for _, c := range s.members(v, 0) {
		if c.store.Flush(file, epoch) == nil {
			s.wrong("%s accepts epoch %d after its holder was detached", c.name, epoch)
		}
	}
}

// unawareHolder: a forwarding host is detached while neither it nor the holder hears from the
// leader.
func unawareHolder(s *stage) {
	v := s.volumes[0]
	holder, a := s.attachedHost(v), s.attachedHost(v)
	a.does(a.writes(0, few...))
	s.part(a.p.host.name, s.metaNames(), true)
	s.part(holder.p.host.name, s.metaNames(), true)
	reconnect := time.AfterFunc(2*time.Second, func() { s.part(holder.p.host.name, s.metaNames(), false) })
	defer reconnect.Stop()
	s.need(s.detach(a.user))
	a.starts(a.writes(0, few...))
}

// restartedForwarder: a front end is killed while its writes are delayed on their way to the
// holder. Its next process writes the same blocks.
func restartedForwarder(s *stage) {
	v := s.volumes[0]
	holder, a := s.attachedHost(v), s.attachedHost(v)
	a.does(a.writes(0, few...))
	s.net.lag(a.p.host.name, holder.p.host.name, 3*time.Second)
	a.starts(a.each(few)...)
	a.dies(false)
	a.leave()
	b := s.shareOn(a.p.host, v)
	s.history.fence(a.number)
	b.does(b.writes(0, few...))
	time.Sleep(3 * time.Second)
	b.does(b.reads(0, few...))
}

// lostThroughHolder: unflushed writes that were forwarded are lost, and the holder's own user
// flushes first. The forwarding user must hear of the loss too.
func lostThroughHolder(s *stage) {
	v := s.volumes[1]
	holder, a := s.attachedHost(v), s.attachedHost(v)
	a.does(a.writes(0, few...), a.flush, a.writes(0, few...))
	m := s.members(v, 0)
	s.kill(m[0], true)
	s.kill(m[1], true)
	s.need(errors.Join(m[0].back(), m[1].back()))
	holder.does(holder.flush)
	a.does(a.flush, a.reads(0, few...))
}

// handedOver: the lease follows the guest, also if the holder dies or is cut off.
func handedOver(s *stage) {
	v := s.volumes[0]
	a := s.attachedHost(v)
	for _, leave := range []func(*actor){(*actor).closes, func(a *actor) { a.dies(true) }, func(a *actor) { s.net.freeze(a.p.host.name, true) }} {
		b := s.attachedHost(v)
		if !b.dev.(forward.Device).Forwarding() {
			s.wrong("%s has taken the lease from a holder with a user", b.p.host.name)
		}
		b.does(b.writes(0, few...))
		leave(a)
		b.does(b.reads(0, few...), b.writes(0, few...), b.flush)
		if a = b; b.dev.(forward.Device).Forwarding() || b.over.Load() {
			s.wrong("%s has not taken the lease over", b.p.host.name)
		}
	}
}
