package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"pstorage/internal/english"
	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

// places counts the failure domains that can take replicas.
type places struct {
	strict   bool
	up, all  []placement.Candidate // now, and if every server were up
	notFull  []placement.Candidate // of those that are up
	down     health.Identity       // provisional cause: the first server that is down
	defaults fsm.Policy
	known    map[fsm.Policy]spread // volumes are many, and their attributes few
}

// spread is the failure domain that separates replicas, and how many there are of it.
type spread struct {
	domain           string
	up, all, notFull int
}

func (sv *surveyor) newPlaces(v *fsm.View) places {
	set := config.Parse(v.Config())
	fleet := sv.sessions.Fleet(v, set)
	p := places{strict: set.StrictFailureDomain, all: allUp(fleet), defaults: v.Policy(fsm.Root, v.Node(fsm.Root)), known: map[fsm.Policy]spread{}}
	full := map[uint32]bool{}
	for _, id := range slices.Sorted(maps.Keys(fleet)) {
		s := fleet[id]
		full[id] = s.Active && s.Free == 0
		s.Active, s.Held = s.Active || sv.sessions.MayComeBack(id), false
		if !s.Active && !s.Leaving {
			p.down = cmp.Or(p.down, Awaiting(id))
		}
	}
	p.up = fleet.Candidates()
	p.notFull = slices.DeleteFunc(slices.Clone(p.up), func(c placement.Candidate) bool { return full[c.Server] })
	return p
}

// allUp returns the servers that could take replicas if none were down.
func allUp(fleet balance.Fleet) (all []placement.Candidate) {
	for _, s := range fleet {
		if !s.Leaving {
			all = append(all, placement.Candidate{Place: s.Place})
		}
	}
	return all
}

// hasPlaces reports whether there are enough failure domains for the default minimum of replicas.
func (sv *surveyor) hasPlaces(v *fsm.View) bool {
	p := sv.newPlaces(v)
	return p.shortage(p.defaults, p.defaults.Min) == nil
}

// Shortage is a lack of failure domains.
type Shortage struct {
	Domain  string
	Have    int
	cause   health.Identity // set if it ends when the servers that are down return
	general bool            // it is not due to attributes that differ from the defaults
}

func (p places) under(policy fsm.Policy) spread {
	have, known := p.known[policy]
	if !known {
		_, domain := placement.Replicas(p.up, policy, p.strict)
		have = spread{domain, placement.Places(p.up, domain), placement.Places(p.all, domain), placement.Places(p.notFull, domain)}
		p.known[policy] = have
	}
	return have
}

// shortage returns nil if so many replicas can be placed under a policy.
func (p places) shortage(policy fsm.Policy, replicas uint32) *Shortage {
	have := p.under(policy)
	if have.up >= int(replicas) {
		return nil
	}
	s := &Shortage{Domain: have.domain, Have: have.up, general: policy.Norm == p.defaults.Norm && policy.Domain == p.defaults.Domain}
	if have.all >= int(replicas) {
		s.cause, s.general = p.down, true
	}
	return s
}

// String returns a clause such as "only 2 racks are available".
func (s *Shortage) String() string {
	unit := s.Domain
	if unit == topology.Disk {
		unit = "chunk server"
	}
	if s.Have == 0 {
		return "no chunk server is available"
	}
	return "only " + english.Count(s.Have, unit) + english.Agree(s.Have, " {is|are} available")
}

// Advice says how to end the shortage.
func (s *Shortage) Advice() string {
	if s.Domain == topology.Disk {
		return "start or add chunk servers, or reduce the number of replicas (set-attr replicas=NORM:MIN)"
	}
	smaller := topology.Domains[max(slices.Index(topology.Domains, s.Domain)-1, 0)]
	advice := fmt.Sprintf("start or add chunk servers so that they span more %ss, or use a smaller failure domain (set-attr failure-domain=%s)", s.Domain, smaller)
	if s.Domain != topology.Host {
		advice += ". Each host reads its location from /etc/pstorage/location"
	}
	return advice
}
