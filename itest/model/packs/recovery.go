package packs

import "pstorage/itest/model/search"

// The steps of a rebuild, each named for what it does next.
const (
	readLower uint8 = iota
	storeLower
	readUpper
	storeUpper
	promote
)

func (x *successors) rebuildSteps(i uint8) {
	s, r, source := x.s, &x.s.replicas[i], &x.s.replicas[other(i)]
	x.add(s.left.Rebuilds > 0 && s.record.roles[i] == outside && !s.unreconciled, search.Say("a rebuild on server %d begins", i), func(s *state) {
		s.left.Rebuilds--
		s.record.roles[i] = syncing
		s.record.advance()
		s.replicas[i] = replica{version: s.record.version, base: r.base, cache: r.cache, disk: r.disk, gone: r.gone, incomplete: true}
		if x.keeps(PackPrepare) {
			s.replicas[i].base = s.record.base
		}
	})
	if s.record.roles[i] != syncing || !s.bumped(s.record) {
		return
	}
	layer := r.pull / 2
	switch r.pull {
	case readLower, readUpper:
		x.add(true, search.Say("server %d reads layer %d from its source", i, layer), func(s *state) {
			content := source.cache
			if s.deleted {
				content, s.replicas[i].gone = content.merged(), true
			}
			s.replicas[i].pulled = content[layer]
			s.replicas[i].pull++
		})
	case storeLower, storeUpper:
		x.add(true, search.Say("server %d stores layer %d", i, layer), func(s *state) { x.storePulled(&s.replicas[i], layer) })
	case promote:
		x.add(true, search.Say("server %d is in sync", i), func(s *state) {
			s.replicas[i] = replica{version: r.version, base: r.base, cache: r.cache, disk: r.cache, open: r.open, gone: r.gone}
			s.record.roles[i] = inSync
		})
	}
}

func (m *Model) storePulled(r *replica, layer uint8) {
	if !r.written[layer] && (r.pulled != absent || m.keeps(PackPull)) {
		r.cache[layer] = r.pulled
	}
	r.pulled = absent
	r.pull++
}

func (x *successors) failureSteps(i uint8) {
	s, r := x.s, &x.s.replicas[i]
	x.add(s.left.Drops > 0 && s.record.roles[i] != outside && s.record.roles[other(i)] == inSync, search.Say("server %d is dropped", i), func(s *state) {
		s.left.Drops--
		s.record.roles[i] = outside
		s.record.advance()
	})
	x.add(s.left.Recreates > 0 && i == 0, search.Say("all replicas are lost, and the chunk is recreated"), x.recreate)
	if s.left.PowerCuts == 0 {
		return // what is on the disks no longer matters
	}
	for layer := range uint8(len(r.cache)) {
		x.add(r.disk[layer] != r.cache[layer], search.Say("layer %d of server %d reaches the disk", layer, i),
			func(s *state) { s.replicas[i].disk[layer] = r.cache[layer] })
	}
	otherIsSound := s.record.roles[other(i)] == inSync && !s.replicas[other(i)].open
	x.add(s.record.roles[i] == inSync && (!r.open || !otherIsSound), search.Say("the power fails, and server %d stays in sync", i),
		func(s *state) { x.cutPower(s, i) })
}

// cutPower restarts all machines. Replicas that were open are dropped, except for a source (R6).
func (m *Model) cutPower(s *state, source uint8) {
	s.left.PowerCuts--
	s.replaceHolder()
	s.current |= s.durable
	kept, second := &s.replicas[source], &s.replicas[other(source)]
	unverified := kept.open || second.open && s.record.roles[other(source)] == inSync
	for i := range s.replicas {
		r := &s.replicas[i]
		*r = replica{version: r.version, base: r.base, cache: r.disk, disk: r.disk, gone: r.gone, incomplete: r.incomplete}
	}
	if unverified {
		s.record.roles[other(source)] = outside
		s.record.advance()
		m.bump(kept, s.record)
	}
	for n := range s.packs {
		if k := &s.packs[n]; k.stage != unused && !k.durable {
			*k = pack{stage: removed}
		}
	}
}

// recreate replaces all replicas. Nobody knows which blocks they had above the pack, so all are
// lost, in each layer that has taken writes since the seal.
func (m *Model) recreate(s *state) {
	s.left.Recreates--
	s.replaceHolder()
	s.record.roles = [servers]uint8{inSync}
	s.record.advance()
	content := layers{lost}
	if m.keeps(PackLost) {
		content = layers{}
		content[s.packs[s.record.base].top], content[s.top] = lost, lost
	}
	s.replicas = [servers]replica{{version: s.record.version, base: s.record.base, cache: content, disk: content, gone: s.deleted}}
	s.current |= only(lost)
	s.durable |= only(lost)
	s.frozen |= only(content[0]) &^ only(absent)
}

func (x *successors) restoreSteps() {
	s := x.s
	x.add(s.left.Restores > 0 && s.backup.version == 0, search.Say("the metadata is copied"), func(s *state) { s.backup = s.record })
	x.add(s.left.Restores > 0 && s.backup.version != 0, search.Say("the metadata is recovered from the copy"), x.restore)
}

// restore includes the verification that follows it, during which nothing else happens (R13).
func (m *Model) restore(s *state) {
	s.left.Restores--
	s.record, s.backup = s.backup, chunkMap{}
	s.holder, s.unreconciled = holder{}, true
	if m.keeps(PackResume) {
		s.record.seal = 0
	}
	var newest replica
	highest := s.record.version
	for _, r := range s.replicas {
		if highest = max(highest, r.version); !r.incomplete && r.version > newest.version {
			newest = r
		}
	}
	ahead := newest.version > s.record.version
	for i, r := range s.replicas {
		member := s.record.roles[i] == inSync
		if ahead {
			member = r.version == newest.version
		}
		if s.record.roles[i] = outside; member && !r.incomplete {
			s.record.roles[i] = inSync
		}
	}
	if ahead && m.keeps(PackFound) {
		s.record.base = newest.base
	}
	if highest > s.record.version {
		s.record.version, s.record.seal = highest, 0
	}
}
