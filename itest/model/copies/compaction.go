package copies

import "pstorage/itest/model/search"

// Compaction models one block of a deleted snapshot. A volume reads from it, may overwrite it, and
// may have a snapshot of its own, which a client keeps reading after it is deleted.
type Compaction struct{ Without Rule }

type compaction struct {
	written, flushed        bool // the volume has the block itself
	damaged                 bool // one replica's table lists the block in any case
	taken, hasOwn, deleted  bool // the volume's snapshot
	dead, replaced, misread bool
}

// Start returns a volume that has written nothing.
func (m *Compaction) Start() compaction { return compaction{} }

// Violation says what is wrong with a state.
func (m *Compaction) Violation(s *compaction) string {
	if s.misread {
		return "a read returns a block that a compaction has left out"
	}
	return ""
}

// Steps appends everything that can happen in a state.
func (m *Compaction) Steps(s *compaction, out []search.Step[compaction]) []search.Step[compaction] {
	step := func(possible bool, label string, change func(*compaction)) {
		if possible {
			next := *s
			change(&next)
			out = append(out, search.Step[compaction]{Label: search.Say(label), Next: next})
		}
	}
	step(true, "the volume overwrites the block", func(s *compaction) { s.written = true })
	step(true, "the volume is flushed", func(s *compaction) { s.flushed = s.written })
	step(true, "power fails", func(s *compaction) { s.written = s.flushed })
	step(true, "one replica's table is damaged or repaired", func(s *compaction) { s.damaged = !s.damaged })
	step(!s.taken, "a snapshot is taken", func(s *compaction) { s.taken, s.hasOwn, s.flushed = true, s.written, s.written })
	step(s.taken, "the snapshot is deleted", func(s *compaction) { s.deleted = true })

	hidden := s.flushed || s.written && m.Without == CopyDurable || s.damaged && m.Without == CopyTables
	snapshotReads := s.taken && !s.hasOwn
	needed := snapshotReads && !s.deleted && m.Without != CopyReaders
	step(hidden && !needed, "the leader finds the block dead", func(s *compaction) { s.dead = true })
	step(s.dead, "the copy replaces the original", func(s *compaction) { s.replaced = true })

	refused := s.deleted && m.Without != CopyDeleted
	step(!s.written, "the volume is read", func(s *compaction) { s.misread = s.replaced })
	step(snapshotReads && !refused, "the snapshot is read", func(s *compaction) { s.misread = s.replaced })
	return out
}

// Prune leaves a state as it is.
func (m *Compaction) Prune(*compaction) {}

// Canonical leaves a state as it is.
func (m *Compaction) Canonical(*compaction) {}

func (s *compaction) pack(p *search.Packer) {
	for _, f := range []*bool{&s.written, &s.flushed, &s.damaged, &s.taken, &s.hasOwn, &s.deleted, &s.dead, &s.replaced, &s.misread} {
		p.Flag(f)
	}
}

// Encode packs a state.
func (m *Compaction) Encode(s *compaction) search.Key {
	var p search.Packer
	s.pack(&p)
	return p.Key()
}

// Decode unpacks a state.
func (m *Compaction) Decode(k search.Key) (s compaction) {
	s.pack(search.Unpack(k))
	return s
}
