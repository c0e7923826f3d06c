package packs

import "pstorage/itest/model/search"

// successors collects the steps that can happen in one state.
type successors struct {
	*Model
	s   *state
	out []search.Step[state]
}

// add adds a step if it is possible.
func (x *successors) add(possible bool, label search.Label, change func(*state)) {
	if !possible {
		return
	}
	x.out = append(x.out, search.Step[state]{Label: label, Next: *x.s})
	change(&x.out[len(x.out)-1].Next)
}

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	x := successors{m, s, out}
	x.holderSteps()
	x.sealSteps()
	x.releaseStep()
	x.snapshotSteps()
	x.restoreSteps()
	for i := range uint8(servers) {
		x.writeStep(i)
		x.reconcileStep(i)
		x.bumpSteps(i)
		x.fillStep(i)
		x.rebuildSteps(i)
		x.failureSteps(i)
	}
	for n := uint8(1); int(n) < len(s.packs); n++ {
		x.packerSteps(n)
		x.sweepSteps(n)
	}
	return x.out
}

// everyMember reports whether a condition holds for all members in a map.
func (s *state) everyMember(c chunkMap, holds func(i uint8, r *replica) bool) bool {
	for i := range uint8(servers) {
		if c.roles[i] != outside && !holds(i, &s.replicas[i]) {
			return false
		}
	}
	return true
}

// bumped reports whether all members in a map have its version.
func (s *state) bumped(c chunkMap) bool {
	return s.everyMember(c, func(_ uint8, r *replica) bool { return r.version == c.version })
}

func (s *state) rebuilding() bool {
	return s.record.roles[0] == syncing || s.record.roles[1] == syncing
}

func other(server uint8) uint8 { return 1 - server }
