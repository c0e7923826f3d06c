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
	x.viewSteps()
	x.snapshotSteps()
	x.reserveStep()
	x.surveySteps()
	x.unpackStep()
	x.restoreStep()
	x.beginComparisonStep()
	for i := range uint8(servers) {
		x.writeSteps(i)
		x.reconcileStep(i)
		x.fillSteps(i)
		x.rebuildSteps(i)
		x.failureSteps(i)
		for n := range uint8(maxComparisons) {
			x.compareSteps(n, i)
		}
	}
	for n := uint8(1); int(n) < len(s.packs); n++ {
		x.packSteps(n)
		x.lossStep(n)
	}
	return x.out
}

// everyMember reports whether a condition holds for all members.
func (s *state) everyMember(holds func(i uint8, r *replica) bool) bool {
	for i := range uint8(servers) {
		if r := &s.replicas[i]; r.role != outside && !holds(i, r) {
			return false
		}
	}
	return true
}

// advance begins a new version, which ends the members' seals and unpacking, and the holder's view.
func (s *state) advance() {
	s.version++
	s.holder.noting, s.holder.view, s.holder.own = false, 0, false
	for i := range s.replicas {
		if r := &s.replicas[i]; r.role != outside {
			r.version, r.seal, r.ordered = s.version, 0, unpacking{}
			r.stopFilling()
		}
	}
}

// obeys reports whether a replica accepts the orders of a version. One that was dropped may not
// know that yet.
func (r *replica) obeys(version uint8) bool { return r.role != syncing && r.version == version }

func (s *state) rebuilding() bool {
	return s.replicas[0].role == syncing || s.replicas[1].role == syncing
}

func other(server uint8) uint8 { return 1 - server }
