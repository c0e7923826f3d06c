package packs

import "pstorage/itest/model/search"

// What a comparison knows of a member.
const (
	unasked   uint8 = iota
	unwatched       // it was clean, or its watch has ended
	watched
)

// comparison is a job that takes replicas out of the activity log. The zero value is none. It does
// not wait for a minute without writes, because safety must not depend on that.
type comparison struct {
	version  uint8
	top      uint8 // the top layer when it began
	members  [servers]uint8
	digested [servers]bool
	answered bool
	digest   layers // the first answer
}

// beginComparisonStep leaves earlier comparisons running, as a previous leader might.
func (x *successors) beginComparisonStep() {
	x.add(x.s.left.Comparisons > 0 && !x.s.rebuilding(), search.Say("the leader begins a comparison"), func(s *state) {
		s.left.Comparisons--
		c := comparison{version: s.version, top: s.top}
		for i, r := range s.replicas {
			if r.role == outside { // it gets no order
				c.members[i], c.digested[i] = unwatched, true
			}
		}
		s.comparisons[s.left.Comparisons] = c
	})
}

// compareSteps has server i carry out its next order of comparison n.
func (x *successors) compareSteps(n, i uint8) {
	s, c, r := x.s, &x.s.comparisons[n], &x.s.replicas[i]
	if c.version == 0 || !r.obeys(c.version) {
		return
	}
	switch {
	case c.members[i] == unasked:
		x.add(true, search.Say("server %d answers the survey of comparison %d", i, n), func(s *state) {
			if s.comparisons[n].members[i] = unwatched; r.open {
				s.comparisons[n].members[i] = watched
			}
		})
	case c.members[other(i)] == unasked:
	case !c.digested[i]:
		x.digestStep(n, i)
	case c.digested[other(i)] && c.members[i] == watched:
		covered := c.top == 1 || r.cache[1] == absent && s.packs[r.pack].top == 0
		x.add(r.open && covered, search.Say("server %d leaves the activity log for comparison %d", i, n), func(s *state) {
			if s.replicas[i].open = false; x.keeps(PackSync) {
				s.replicas[i].disk = r.cache
			}
		})
	}
}

// digestStep ends the comparison if the members differ.
func (x *successors) digestStep(n, i uint8) {
	r := &x.s.replicas[i]
	x.add(!x.s.packs[r.pack].destroyed, search.Say("server %d reports its digest for comparison %d", i, n), func(s *state) {
		c, digest := &s.comparisons[n], s.offered(r, true)
		if c.top == 0 {
			digest[1] = absent
		}
		if c.answered && c.digest != digest && x.keeps(PackEqual) {
			*c = comparison{}
			return
		}
		c.digested[i], c.answered, c.digest = true, true, digest
	})
}

// endWatches makes server i refuse the orders to leave the activity log that are on their way.
func (s *state) endWatches(i uint8) {
	for n := range s.comparisons {
		if c := &s.comparisons[n]; c.members[i] == watched {
			c.members[i] = unwatched
		}
	}
}
