// Package mirror models the two sites of a mirror (R21). Each step is one entry in the log of one
// site. A crash or a lost reply is a step that is never followed up, and an offer can arrive late
// or several times.
package mirror

import (
	"slices"

	"pstorage/itest/model/search"
)

// The bounds. Point 1 is the base that both sites start with.
const (
	lastPoint     = 4
	maxPromotions = 2
	maxTerm       = 9
)

const (
	secondary uint8 = iota
	primary
	demoted
)

// The stages of a planned promotion.
const (
	resting uint8 = iota
	asking        // the site has read its record
	granted       // its peer has yielded
)

// offer is the last offer that a site has sent.
type offer struct{ term, base, point uint8 }

// site is one cluster. Data is a set of writes, one bit each.
type site struct {
	role, term uint8
	data       uint8 // of the volumes, without an incoming point
	base       uint8
	unsent     [2]uint8 // 0: none
	incoming   uint8
	consent    bool
	promotion  uint8
	peerTerm   uint8 // that came with the yield
	offer      offer
	stamped    uint8 // the last point whose commit the site has requested
}

func (s *site) points() []uint8 {
	return slices.DeleteFunc([]uint8{s.base, s.unsent[0], s.unsent[1]}, func(p uint8) bool { return p == 0 })
}

func (s *site) has(point uint8) bool { return slices.Contains(s.points(), point) }

type state struct {
	sites      [2]site
	contents   [lastPoint + 1]uint8 // of each point
	points     uint8
	writes     uint8
	promotions uint8
	kept       uint8 // the writes in snapshots of diverged data
	forced     bool
	consented  bool
}

// Model is one search.
type Model struct {
	Writes  uint8 // at most 4
	Without Rule
}

// Start is a mirror after its first synchronization.
func (m *Model) Start() state {
	return state{sites: [2]site{{role: primary, term: 1, base: 1}, {term: 1, base: 1}}, points: 1}
}

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	a, b := &s.sites[0], &s.sites[1]
	all := uint8(1)<<s.writes - 1
	behind := func(x *site) bool { return x.role == primary && x.data != all }
	switch {
	case a.role == primary && b.role == primary && !s.forced:
		return "both sites are primary without force"
	case a.data|b.data|s.kept != all:
		return "a write is lost"
	case (behind(a) || behind(b)) && !s.forced && !s.consented:
		return "a planned failover has left a write behind"
	case !slices.ContainsFunc(a.points(), b.has):
		return "the sites have no point in common"
	}
	return ""
}

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	for i := range s.sites {
		x := &s.sites[i]
		for _, n := range []*uint8{&x.role, &x.term, &x.data, &x.base, &x.unsent[0], &x.unsent[1], &x.incoming, &x.promotion, &x.peerTerm,
			&x.offer.term, &x.offer.base, &x.offer.point, &x.stamped} {
			p.Num(n, 4)
		}
		p.Flag(&x.consent)
	}
	for i := range s.contents {
		p.Num(&s.contents[i], 4)
	}
	for _, n := range []*uint8{&s.points, &s.writes, &s.promotions, &s.kept} {
		p.Num(n, 4)
	}
	p.Flag(&s.forced)
	p.Flag(&s.consented)
}

// Encode packs a state.
func (m *Model) Encode(s *state) search.Key {
	var p search.Packer
	s.pack(&p)
	return p.Key()
}

// Decode unpacks a state.
func (m *Model) Decode(k search.Key) (s state) {
	s.pack(search.Unpack(k))
	return s
}
