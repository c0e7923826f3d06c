package packs

import "cmp"

// Violation says what is wrong with a state. It tries every read that a client could make.
func (m *Model) Violation(s *state) string {
	if base := s.record.base; base != 0 && s.packs[base].stage == removed {
		return "the chunk's pack does not exist"
	}
	if value, ok := m.read(s, layers{}, s.holder.known.base, s.top); ok && s.holder.knowsAbsent && only(value)&s.current == 0 {
		return "the holder reads a wrong value from the pack"
	}
	for i := range s.replicas {
		if s.record.roles[i] != inSync {
			continue
		}
		r := &s.replicas[i]
		base := r.base // of a reader with an older map
		if r.version == s.record.version {
			base = s.record.base
		}
		if why := m.wrongRead(s, r, base); why != "" {
			return why
		}
		if known := s.holder.known; r.version == known.version && m.wrongRead(s, r, known.base) != "" {
			return "the holder reads a wrong value"
		}
	}
	return ""
}

// wrongRead reads the volume and the snapshot from a replica and the pack below it. A reader can
// still have the snapshot open after its deletion.
func (m *Model) wrongRead(s *state, r *replica, base uint8) string {
	if value, ok := m.read(s, r.cache, base, s.top); ok && only(value)&s.current == 0 {
		return "a read of the volume returns a wrong value"
	}
	packRefuses := r.cache[0] == absent && s.packs[base].merged && m.keeps(PackGone)
	served := s.top == 1 && !r.gone && !packRefuses
	if value, ok := m.read(s, r.cache, base, 0); ok && served && only(value)&s.frozen == 0 {
		return "a read of the snapshot returns a wrong value"
	}
	return ""
}

// read returns the block at a layer. It fails if it needs a pack that was removed, and the reader
// then fetches the map again.
func (m *Model) read(s *state, own layers, base, layer uint8) (value uint8, ok bool) {
	below := &s.packs[base]
	if own.view(layer) == absent && below.stage == removed {
		return absent, !m.keeps(PackMissing)
	}
	return cmp.Or(own.view(layer), below.content.view(layer)), true
}
