package packs

import "pstorage/itest/model/search"

// reserveStep begins the job of a new pack, and so ends the previous job. A number is never
// used again.
func (x *successors) reserveStep() {
	x.add(x.s.left.Packs > 0 && !x.s.rebuilding(), search.Say("the leader reserves a pack"), func(s *state) {
		s.left.Packs--
		s.packs[2+s.left.Packs] = pack{stage: reserved, version: s.version, top: s.top}
		for i, r := range s.replicas {
			s.packs[2+s.left.Packs].sealed[i] = r.role == outside // it gets no order
		}
	})
}

// packSteps seals the members, and writes, installs and adopts pack n.
func (x *successors) packSteps(n uint8) {
	k := &x.s.packs[n]
	if k.stage == unused {
		return
	}
	for i := range uint8(servers) {
		if r := &x.s.replicas[i]; r.obeys(k.version) {
			x.sealStep(n, i)
			x.encodeStep(n, i)
			told := k.stage == installed || k.stage == removed && k.content != layers{} || k.stage == written && !x.keeps(PackCommit)
			x.add(told && r.seal == n, search.Say("server %d adopts pack %d", i, n), func(s *state) { x.adopt(&s.replicas[i], n) })
		}
	}
	latest := n == 2+x.s.left.Packs || !x.keeps(PackAlone)
	same := x.Bounds.Start != Damaged || x.s.membersAgree() || !x.keeps(PackSame) // the other rules must not depend on this one
	x.add(k.stage == written && latest && same, search.Say("the leader installs pack %d", n), func(s *state) { s.packs[n].stage = installed })
	x.add(k.stage == written, search.Say("the job of pack %d ends, and its shards are swept", n), func(s *state) {
		s.packs[n] = pack{stage: removed}
	})
}

// sealStep carries out an order at most once. A repeated one would revive a broken seal.
func (x *successors) sealStep(n, i uint8) {
	k, r := &x.s.packs[n], &x.s.replicas[i]
	clean := !r.open || !x.keeps(PackClean)
	covered := k.top == 1 || r.cache[1] == absent || !x.keeps(PackLayers)
	x.add(!k.sealed[i] && clean && covered, search.Say("server %d seals its replica for pack %d", i, n), func(s *state) {
		s.packs[n].sealed[i], s.replicas[i].seal = true, n
	})
}

// encodeStep is one step, because the source checks its seal again after the last read.
func (x *successors) encodeStep(n, i uint8) {
	s, k, r := x.s, &x.s.packs[n], &x.s.replicas[i]
	previous := &s.packs[r.pack]
	ordered := k.stage == reserved && (k.sealed[other(i)] || !x.keeps(PackMembers))
	x.add(ordered && r.seal == n && previous.stage != removed && !previous.destroyed, search.Say("server %d writes pack %d", i, n), func(s *state) {
		k, content := &s.packs[n], r.cache
		if x.keeps(PackCombine) {
			content = content.over(previous.content)
		}
		if s.deleted {
			content, k.top = layers{absent, s.read(r, 1)}, 1
		}
		if k.top == 0 {
			content[1] = absent
		}
		k.stage, k.content = written, content
	})
}

// adopt is one transaction of the chunk server.
func (m *Model) adopt(r *replica, n uint8) {
	r.pack, r.seal, r.cache, r.disk = n, 0, layers{}, layers{}
	if m.keeps(FillPack) {
		r.stopFilling()
	}
}

// surveySteps releases a pack that no member uses. Surveys that find a user are left out, since
// they only cancel seals.
func (x *successors) surveySteps() {
	s, sv := x.s, x.s.survey
	if sv.pack == 0 || sv.version != s.version {
		for n := range uint8(len(s.packs)) {
			x.add(s.packs[n].stage == installed && !s.rebuilding(), search.Say("the leader begins a survey for pack %d", n),
				func(s *state) { s.survey = survey{pack: n, version: s.version} })
		}
		return
	}
	for i := range uint8(servers) {
		r := &s.replicas[i]
		x.add(r.role == inSync && !sv.unused[i] && r.pack != sv.pack, search.Say("server %d reports that it does not use it", i), func(s *state) {
			if s.survey.unused[i] = true; x.keeps(PackUnseal) {
				s.replicas[i].seal = 0
			}
		})
	}
	enough := s.everyMember(func(i uint8, _ *replica) bool { return sv.unused[i] }) || sv.unused[0] && !x.keeps(PackRetire)
	x.add(enough, search.Say("the leader releases pack %d", sv.pack), func(s *state) { s.packs[sv.pack].stage, s.survey = removed, survey{} })
}
