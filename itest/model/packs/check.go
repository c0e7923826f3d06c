package packs

import "cmp"

// Violation says what is wrong with a state. It tries every read that a client could make.
func (m *Model) Violation(s *state) string {
	if m.Bounds.Start == Damaged { // one replica is wrong from the start
		if s.everyMember(func(_ uint8, r *replica) bool { return !allows(s.current, s.read(r, s.top)) }) {
			return "the last good copy is destroyed"
		}
		return ""
	}
	// The shards of a released pack can be read until they are swept.
	if h := &s.holder; h.view != 0 && !h.own && h.writing == absent && !allows(s.current, s.packs[h.view].content.view(s.top)) {
		return "the holder reads a wrong value from the shards"
	}
	for i := range s.replicas {
		switch r := &s.replicas[i]; {
		case r.role != inSync:
		case r.pack != 0 && s.packs[r.pack].stage == removed:
			return "the pack of a member does not exist"
		case !allows(s.current, s.read(r, s.top)):
			return "a read of the volume returns a wrong value"
		case s.top == 1 && !s.deleted && !allows(s.frozen, s.read(r, 0)):
			return "a read of the snapshot returns a wrong value"
		}
	}
	if s.spared && s.everyMember(func(_ uint8, r *replica) bool { return r.role != inSync || s.read(r, s.top) == lost }) {
		return "the block is lost although a member had it"
	}
	return ""
}

// allows reports whether a read may return a value. Only a destroyed pack yields lost.
func allows(set values, value uint8) bool { return value == lost || set&only(value) != 0 }

// read returns the block at a layer. All of a replica's own layers hide all layers of its pack.
func (s *state) read(r *replica, layer uint8) uint8 {
	return cmp.Or(r.cache.view(layer), s.packs[r.pack].readable().view(layer))
}

// readable returns what readers find in a pack.
func (k *pack) readable() layers {
	if k.destroyed {
		return layers{lost}
	}
	return k.content
}
