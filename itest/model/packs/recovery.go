package packs

import "pstorage/itest/model/search"

// The steps of a rebuild, each named for what it does next.
const (
	share uint8 = iota
	pullLower
	pullUpper
	promote
)

// rebuildSteps rebuilds a replica on top of its old blocks and its old pack.
func (x *successors) rebuildSteps(i uint8) {
	s, r, source := x.s, &x.s.replicas[i], &x.s.replicas[other(i)]
	x.add(s.left.Rebuilds > 0 && r.role == outside && !s.unreconciled, search.Say("a rebuild on server %d begins", i), func(s *state) {
		s.left.Rebuilds--
		s.replicas[i], s.holder.applied[i] = replica{role: syncing, pack: r.pack, cache: r.cache, disk: r.disk, open: true}, false
		s.advance()
	})
	if r.role != syncing {
		return
	}
	switch r.pull {
	case share:
		x.add(true, search.Say("server %d takes the pack of its source", i), func(s *state) {
			if s.replicas[i].pull++; x.keeps(PackPull) {
				s.replicas[i].pack = source.pack
			}
		})
		x.add(source.pack != 0 && x.keeps(PackPull), search.Say("server %d pulls without a pack", i), func(s *state) {
			s.replicas[i].pull, s.replicas[i].pack = pullLower, 0
		})
	case pullLower, pullUpper:
		layer, withPack := r.pull-pullLower, r.pack == 0 && x.keeps(PackPull)
		refused := withPack && s.packs[source.pack].destroyed && x.keeps(PackIndex)
		x.add(!refused, search.Say("server %d pulls layer %d", i, layer), func(s *state) {
			if s.replicas[i].pull++; !r.written[layer] {
				s.replicas[i].cache[layer] = s.offered(source, withPack)[layer]
			}
		})
	case promote:
		x.add(true, search.Say("server %d is in sync", i), func(s *state) {
			s.replicas[i] = replica{role: inSync, version: r.version, pack: r.pack, cache: r.cache, disk: r.cache, open: true}
		})
	}
}

// offered returns the layers of a source, with or without the blocks of its pack.
func (s *state) offered(source *replica, withPack bool) layers {
	own, packed := source.cache, layers{}
	if withPack {
		packed = s.packs[source.pack].readable()
	}
	if s.deleted {
		own, packed = own.merged(), packed.merged()
	}
	return own.over(packed)
}

// membersAgree reports whether a comparison of the members finds no difference.
func (s *state) membersAgree() bool {
	a, b := &s.replicas[0], &s.replicas[1]
	return a.role != inSync || b.role != inSync || s.read(a, s.top) == s.read(b, s.top)
}

// drop removes a member. An incomplete replica accepts no orders afterward.
func (s *state) drop(i uint8) {
	r := &s.replicas[i]
	if r.role == syncing {
		r.version, r.pull, r.written = 0, share, [2]bool{}
	}
	r.role, s.spared = outside, false
	s.advance()
}

func (x *successors) failureSteps(i uint8) {
	s, r, second := x.s, &x.s.replicas[i], &x.s.replicas[other(i)]
	x.add(s.left.Drops > 0 && r.role != outside && second.role == inSync, search.Say("server %d is dropped", i), func(s *state) {
		s.left.Drops--
		s.drop(i)
	})
	surplus := x.Bounds.Start == Damaged && r.role == inSync && second.role == inSync
	x.add(surplus && (s.membersAgree() || !x.keeps(R12verify)), search.Say("the surplus replica of server %d is removed", i), func(s *state) { s.drop(i) })
	if s.left.PowerCuts == 0 {
		return
	}
	for layer := range uint8(len(r.cache)) {
		x.add(r.disk[layer] != r.cache[layer], search.Say("layer %d of server %d reaches the disk", layer, i),
			func(s *state) { s.replicas[i].disk[layer] = r.cache[layer] })
		// Recovery makes such a block absent again, but only if the write has prepared for that.
		first := r.open && r.disk.view(layer) == absent && r.cache[layer] != absent
		x.add(first && r.pack != 0 && !x.keeps(PackHides), search.Say("only the checksum in layer %d of server %d reaches the disk", layer, i),
			func(s *state) { s.replicas[i].disk[layer] = garbage })
	}
	otherIsClean := second.role == inSync && !second.open
	x.add(r.role == inSync && (!r.open || !otherIsClean), search.Say("the power fails, and server %d stays in sync", i),
		func(s *state) { x.cutPower(s, i) })
}

// cutPower restarts all machines. Replicas that were open are dropped, except for a source (R6).
func (m *Model) cutPower(s *state, source uint8) {
	s.left.PowerCuts--
	s.replaceHolder()
	s.current, s.spared = s.current|s.durable, false
	second := &s.replicas[other(source)]
	if second.role == inSync && second.open {
		s.drop(other(source))
	} else if s.replicas[source].open {
		s.advance()
	}
	for i := range s.replicas {
		r := &s.replicas[i]
		*r = replica{role: r.role, version: r.version, pack: r.pack, cache: r.disk, disk: r.disk}
		s.endWatches(uint8(i))
	}
	for n := 2; n < len(s.packs); n++ {
		if k := &s.packs[n]; k.stage >= written && !m.keeps(PackDurable) {
			*k = pack{stage: removed}
		}
	}
}

// lossStep destroys pack n, which is more than the cluster has to survive. Reads may then fail, but
// must not be wrong.
func (x *successors) lossStep(n uint8) {
	x.add(x.s.left.Losses > 0 && x.s.packs[n].stage == installed, search.Say("pack %d loses its shards", n), func(s *state) {
		s.left.Losses--
		s.packs[n].destroyed = true
		s.spared = !s.everyMember(func(_ uint8, r *replica) bool { return r.role != inSync || r.pack == n || r.seal == n })
	})
}

// restoreStep recovers the metadata from a copy of the start. It includes the verification, which
// finds the members, and during which nothing else happens (R13).
func (x *successors) restoreStep() {
	x.add(x.s.left.Restores > 0, search.Say("the metadata is recovered from an old copy"), func(s *state) {
		s.left.Restores--
		s.replaceHolder()
		s.survey, s.comparisons = survey{}, [maxComparisons]comparison{}
		var used [maxPacks + 2]bool
		reported := false // the upper layer
		for i := range s.replicas {
			r := &s.replicas[i]
			r.seal, r.ordered = 0, unpacking{} // their orders end with the attachment
			r.stopFilling()
			used[r.pack] = true
			reported = reported || r.cache[1] != absent || s.packs[r.pack].top == 1 && x.keeps(PackHeard)
		}
		for n := 2; n < len(s.packs); n++ {
			if k := &s.packs[n]; k.stage != unused && (!used[n] || !x.keeps(PackFound)) {
				*k = pack{stage: removed}
			}
		}
		if x.Bounds.Start != Layered { // the snapshot is forgotten, so its layer is merged if the next one is known
			if s.top, s.deleted, s.left.Snapshots = 0, reported, 0; reported {
				s.top = 1
			}
		}
	})
}
