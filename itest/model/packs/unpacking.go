package packs

import "pstorage/itest/model/search"

// The steps of unpacking, each named for what it does next.
const (
	fillFirst uint8 = iota
	syncFirst
	fillSecond
	syncSecond
	detach
)

// unpackStep orders all members with a pack to unpack. Unlike the real order, this one does not
// name the pack, so FillLayers alone has to stop an outdated one.
func (x *successors) unpackStep() {
	s := x.s
	a, b := &s.replicas[0], &s.replicas[1]
	x.add(s.left.Unpacks > 0 && !s.rebuilding() && a.pack+b.pack != 0, search.Say("the leader orders the members to unpack"), func(s *state) {
		s.left.Unpacks--
		for i := range s.replicas {
			r := &s.replicas[i]
			needed := s.everyMember(func(_ uint8, member *replica) bool { return member.pack == r.pack }) || !x.keeps(FillSalvage)
			if r.role == inSync && r.pack != 0 {
				r.ordered = unpacking{version: s.version, top: s.top, salvage: s.packs[r.pack].destroyed && needed}
			}
		}
	})
}

// fillSteps copies a replica's pack into it, while the holder continues to write.
func (x *successors) fillSteps(i uint8) {
	s, r := x.s, &x.s.replicas[i]
	covered := r.ordered.top >= s.packs[r.pack].top || !x.keeps(FillLayers)
	x.add(r.obeys(r.ordered.version) && r.pack != 0 && covered, search.Say("server %d begins to unpack", i), func(s *state) {
		r := &s.replicas[i]
		r.filling, r.ordered, r.fill, r.seal = r.ordered, unpacking{}, fillFirst, 0
		r.filling.pack = r.pack
	})
	k := &s.packs[r.filling.pack]
	if r.filling.pack == 0 || s.unmerged(r) && x.keeps(FillMerged) {
		return
	}
	if r.fill == detach {
		x.add(true, search.Say("server %d gives up its pack", i), func(s *state) {
			s.replicas[i].pack = 0
			s.replicas[i].stopFilling()
		})
		return
	}
	layer, value := x.span(r, k.readable())
	if r.fill == syncFirst || r.fill == syncSecond {
		x.add(true, search.Say("server %d syncs layer %d", i, layer), func(s *state) {
			if s.replicas[i].fill++; x.keeps(FillSync) {
				s.replicas[i].disk[layer] = r.cache[layer]
			}
		})
		return
	}
	x.add(k.stage != removed && (!k.destroyed || r.filling.salvage), search.Say("server %d fills layer %d", i, layer), func(s *state) {
		r := &s.replicas[i]
		if r.fill++; value == absent {
			r.fill++ // there is nothing to sync
		} else if r.cache[layer] == absent || !x.keeps(FillAbsent) {
			r.cache[layer] = value
		}
	})
}

// span returns the layer that a replica fills now, and the pack's value for it.
func (x *successors) span(r *replica, content layers) (layer, value uint8) {
	if upper := (r.fill <= syncFirst) == x.keeps(FillOrder); upper {
		layer = 1
	}
	if x.s.deleted {
		content = content.merged()
	} else if r.filling.top == 0 {
		content[1] = absent
	}
	return layer, content[layer]
}

func (r *replica) stopFilling() { r.filling, r.fill = unpacking{}, fillFirst }
