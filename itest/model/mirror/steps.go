package mirror

import (
	"slices"

	"pstorage/itest/model/search"
)

// actor collects the steps of one site.
type actor struct {
	*Model
	s          *state
	i          uint8
	self, peer *site
	out        []search.Step[state]
}

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	for i := range uint8(2) {
		a := &actor{m, s, i, &s.sites[i], &s.sites[1-i], out}
		a.lead()
		a.send()
		a.receive()
		a.failOver()
		out = a.out
	}
	return out
}

// when adds a step that keeps the site's revision.
func (a *actor) when(possible bool, what string, change func(s *state, x *site)) {
	if possible {
		next := *a.s
		change(&next, &next.sites[a.i])
		a.out = append(a.out, search.Step[state]{Label: search.Say(what, a.i), Next: next})
	}
}

// revise adds a step that changes the revision, which makes the site's own promotion fail.
func (a *actor) revise(possible bool, what string, change func(s *state, x *site)) {
	a.when(possible, what, func(s *state, x *site) {
		change(s, x)
		x.promotion, x.peerTerm = resting, 0
	})
}

func (s *state) newPoint(x *site) uint8 {
	s.points++
	s.contents[s.points] = x.data
	return s.points
}

// raiseTerm picks the next term of a site: site 0 has the odd ones.
func (a *actor) raiseTerm(x *site, above uint8) {
	if x.term = max(x.term, above) + 1; x.term%2 == a.i {
		x.term++
	}
}

func (a *actor) lead() {
	if a.self.role != primary {
		return
	}
	a.when(a.s.writes < a.Writes, "site %d writes", func(s *state, x *site) {
		x.data |= 1 << s.writes
		s.writes++
	})
	more := a.s.points < lastPoint
	a.revise(more && a.self.unsent[0] == 0, "site %d takes a point", func(s *state, x *site) { x.unsent[0] = s.newPoint(x) })
	a.revise(more, "site %d is demoted", func(s *state, x *site) {
		if x.role = demoted; x.unsent[0] == 0 || a.Without == R21offered {
			x.unsent = [2]uint8{s.newPoint(x)}
		} else {
			x.unsent[1] = s.newPoint(x)
		}
	})
	a.revise(a.peer.term > a.self.term && a.peer.term < maxTerm, "site %d raises its term", func(_ *state, x *site) { a.raiseTerm(x, a.peer.term) })
}

// send offers a point whatever the peer's state is, since the sender may have seen an older one.
func (a *actor) send() {
	first := a.self.unsent[0]
	if first == 0 {
		return
	}
	a.when(!a.self.consent, "site %d sends an offer", func(_ *state, x *site) { x.offer = offer{x.term, x.base, first} })
	a.revise(a.peer.incoming == first && a.self.stamped != first, "site %d requests the commit", func(_ *state, x *site) { x.stamped = first })
	// The peer has just replied that it lacks data, so no earlier request makes it commit.
	incomplete := a.peer.incoming == first && (a.self.stamped != first || a.Without == R21abandon)
	a.revise(incomplete && (a.self.role == primary || a.self.unsent[1] != 0), "site %d abandons its point", func(_ *state, x *site) {
		x.unsent = [2]uint8{x.unsent[1]}
	})
	a.revise(a.peer.has(first), "site %d learns that its peer has the point", func(_ *state, x *site) {
		x.base, x.unsent = first, [2]uint8{x.unsent[1]}
	})
}

func (a *actor) receive() {
	o, self := a.peer.offer, a.self
	diverged := self.data != a.s.contents[o.base]
	accepts := self.role != primary && self.has(o.base) && !self.has(o.point) &&
		(o.term >= self.term || a.Without == R21term) && (!diverged || self.consent || a.Without == R21consent)
	a.revise(accepts, "site %d accepts the offer", func(s *state, x *site) {
		if diverged && x.consent {
			s.kept |= x.data
		}
		*x = site{role: secondary, term: o.term, data: s.contents[o.base], base: o.base, incoming: o.point, offer: x.offer, stamped: x.stamped}
	})
	a.revise(self.incoming != 0 && self.incoming == a.peer.stamped, "site %d commits the incoming point", func(s *state, x *site) {
		x.base, x.data, x.incoming = x.incoming, s.contents[x.incoming], 0
	})
}

func (a *actor) failOver() {
	self, peer := a.self, a.peer
	if self.role == primary {
		return
	}
	promote := func(s *state, x *site) {
		x.role, x.consent, x.incoming = primary, false, 0
		a.raiseTerm(x, x.peerTerm)
		s.promotions++
	}
	more := a.s.promotions < maxPromotions
	a.when(more && self.promotion == resting, "site %d starts a promotion", func(_ *state, x *site) { x.promotion = asking })
	a.revise(more && self.promotion == granted, "site %d is promoted", promote)
	a.revise(more, "site %d is promoted by force", func(s *state, x *site) {
		s.forced, x.peerTerm = true, 0
		promote(s, x)
	})
	a.revise(self.role == demoted && !self.consent, "site %d consents to a resync", func(s *state, x *site) { x.consent, s.consented = true, true })

	covered := slices.ContainsFunc(self.points(), func(p uint8) bool { return a.s.contents[p] == self.data && peer.has(p) })
	a.when(peer.promotion == asking && (covered || self.consent || a.Without == R21covers), "site %d yields", func(s *state, x *site) {
		s.sites[1-a.i].promotion, s.sites[1-a.i].peerTerm = granted, x.term
		if a.Without != R21yield {
			x.promotion, x.peerTerm = resting, 0
		}
	})
}
