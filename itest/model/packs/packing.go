package packs

import (
	"cmp"

	"pstorage/itest/model/search"
)

func (x *successors) sealSteps() {
	s := x.s
	x.add(s.left.Seals > 0 && !s.rebuilding(), search.Say("the leader seals the chunk"), func(s *state) {
		s.left.Seals--
		s.record.advance()
		s.record.seal = 2 + s.left.Seals // a number is never used again
		s.packs[s.record.seal] = pack{stage: ordered, version: s.record.version, top: s.top}
	})
	x.add(s.record.seal != 0, search.Say("the leader cancels the seal"), func(s *state) { s.record.advance() })
}

// packerSteps makes pack n. The packer does not notice that its seal has ended.
func (x *successors) packerSteps(n uint8) {
	s, k := x.s, &x.s.packs[n]
	for i := range uint8(servers) {
		admitted := s.replicas[i].version == k.version || !x.keeps(PackVersion)
		if k.stage != ordered || !admitted || s.record.roles[i] != inSync {
			continue
		}
		content, readable := x.combine(&s.replicas[i])
		encode := func(s *state) { s.packs[n].stage, s.packs[n].content, s.packs[n].merged = encoded, content, s.deleted }
		x.add(readable, search.Say("server %d encodes pack %d", i, n), encode)
		x.add(readable && s.left.Miscodes > 0, search.Say("server %d encodes pack %d wrongly", i, n), func(s *state) {
			encode(s)
			s.left.Miscodes--
			s.packs[n].content[s.top] = garbage
		})
	}
	x.add(k.exists() && !k.durable, search.Say("the shards of pack %d are synced", n), func(s *state) { s.packs[n].durable = true })
	synced := k.durable || !x.keeps(PackDurable)
	sameBytes := k.content[0] != garbage && k.content[1] != garbage || !x.keeps(PackVerify)
	x.add(k.stage == encoded && synced && sameBytes, search.Say("pack %d is verified", n), func(s *state) { s.packs[n].stage = verified })
	sealed := s.record.seal == n || !x.keeps(PackCommit)
	x.add(k.stage == verified && sealed, search.Say("the leader installs pack %d", n), func(s *state) {
		s.packs[n].stage, s.record.base = installed, n
		s.record.advance()
	})
}

// combine returns the content of a replica together with the pack below it.
func (x *successors) combine(r *replica) (content layers, readable bool) {
	previous := x.s.packs[r.base]
	if !x.keeps(PackCombine) {
		previous = pack{}
	}
	for layer := range content {
		content[layer] = cmp.Or(r.cache[layer], previous.content[layer])
	}
	if x.s.deleted || x.s.top == 1 && !x.keeps(PackLayers) {
		content = content.merged()
	}
	return content, previous.stage != removed
}

// bumpSteps passes a version to a replica, from the leader or from a holder with an older map.
func (x *successors) bumpSteps(i uint8) {
	s, r := x.s, &x.s.replicas[i]
	for _, from := range []struct {
		label string
		sent  chunkMap
	}{{"the leader bumps server %d", s.record}, {"the holder bumps server %d", s.holder.known}} {
		x.add(from.sent.roles[i] != outside && from.sent.version > r.version, search.Say(from.label, i),
			func(s *state) { x.bump(&s.replicas[i], from.sent) })
	}
	pending := s.record.roles[i] != outside && s.record.base != 0 && s.record.base != r.base
	x.add(pending && !x.keeps(PackRecord), search.Say("server %d empties its replica", i), func(s *state) { s.replicas[i].empty() })
}

// bump is one transaction of the chunk server. A replica that learns of a new pack has taken no
// acknowledged write since the pack was encoded, so it can give up all of its blocks.
func (m *Model) bump(r *replica, sent chunkMap) {
	if sent.base != 0 && (sent.base != r.base || !m.keeps(PackOnce)) {
		r.empty()
	}
	if m.keeps(FillVersion) {
		r.stopFilling()
	}
	r.version, r.base = sent.version, sent.base
}

func (r *replica) empty() { r.cache, r.disk, r.open = layers{}, layers{}, false }

// sweepSteps removes pack n if nothing needs it. The order can be delayed for any time.
func (x *successors) sweepSteps(n uint8) {
	s, k := x.s, &x.s.packs[n]
	awaited := s.record.seal == n && x.keeps(PackSweep)
	// A member that has not heard of the record's pack is what recovered metadata would go by.
	overlaid := !s.bumped(s.record) && x.keeps(PackRetire)
	needed := s.record.base == n || awaited || overlaid && k.stage == installed
	x.add(k.exists() && !needed && !k.doomed, search.Say("the leader orders the removal of pack %d", n), func(s *state) { s.packs[n].doomed = true })
	x.add(k.doomed, search.Say("pack %d is removed", n), func(s *state) { s.packs[n] = pack{stage: removed} })
}
