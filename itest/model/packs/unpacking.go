package packs

import "pstorage/itest/model/search"

// The steps of unpacking, each named for what it does next.
const (
	readPack uint8 = iota
	fillUpper
	syncUpper
	fillLower
	syncLower
	filled
)

var fillLabels = [...]string{
	readPack:  "server %d reads the pack",
	fillUpper: "server %d fills the upper layer",
	syncUpper: "server %d syncs the upper layer",
	fillLower: "server %d fills the lower layer",
	syncLower: "server %d syncs, and reports that it is filled",
	filled:    "",
}

// fillStep copies the pack into a replica, while the holder continues to write.
func (x *successors) fillStep(i uint8) {
	s, r := x.s, &x.s.replicas[i]
	ordered := s.left.Unpacks > 0 && s.record.roles[i] == inSync && r.version == s.record.version && r.base != 0 && s.record.seal == 0
	possible := r.fill == readPack && ordered || r.fill > readPack && r.fill < filled
	x.add(possible, search.Say(fillLabels[r.fill], i), func(s *state) {
		r := &s.replicas[i]
		switch r.fill {
		case readPack:
			r.source = s.packs[r.base].content
		case fillUpper:
			x.fillLayer(r, 1, s.deleted)
		case syncUpper:
			if x.keeps(FillOrder) {
				r.disk[1] = r.cache[1]
			}
		case fillLower:
			x.fillLayer(r, 0, s.deleted)
		case syncLower:
			if x.keeps(FillSync) {
				r.disk = r.cache
			}
		}
		r.fill++
	})
}

// fillLayer stores one layer of the pack. A layer that is gone takes no writes, so its blocks go to
// the layer above.
func (m *Model) fillLayer(r *replica, layer uint8, deleted bool) {
	value, present := r.source[layer], r.cache[layer]
	if r.source[layer] = absent; deleted {
		layer, present, r.gone = 1, r.cache[1], true
		if m.keeps(FillSpan) {
			present = r.cache.view(1)
		}
	}
	if value != absent && (present == absent || !m.keeps(FillAbsent)) {
		r.cache[layer] = value
	}
}

func (r *replica) stopFilling() { r.fill, r.source = readPack, layers{} }

// releaseStep ends unpacking.
func (x *successors) releaseStep() {
	s := x.s
	done := func(_ uint8, r *replica) bool { return r.fill == filled && r.version == s.record.version }
	enough := s.everyMember(s.record, done) || !x.keeps(FillAll) && done(0, &s.replicas[0])
	x.add(s.left.Unpacks > 0 && s.record.base != 0 && enough, search.Say("the leader releases the pack"), func(s *state) {
		s.left.Unpacks--
		s.record.base = 0
		s.record.advance()
	})
}
