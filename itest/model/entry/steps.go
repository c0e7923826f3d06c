package entry

import "pstorage/itest/model/search"

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	step := func(possible bool, label string, change func(*state)) {
		if next := *s; possible {
			change(&next)
			out = append(out, search.Step[state]{Label: search.Say(label), Next: next})
		}
	}
	running := s.step < readEntries
	mayWrite := s.admitted && s.writes < maxWrites
	step(running && !s.admitted && !s.waiting && s.entries < maxEntries, "a write appends an entry", (*state).appendEntry)
	isListed := s.cache.listed == s.cache.entry || m.Without == EntryCopy
	step(s.waiting && !isListed, "the header repeats the entry", func(s *state) { s.cache.listed = s.cache.entry })
	step(s.waiting && isListed, "the write is admitted", m.admit)
	step(mayWrite, "a write is journaled", func(s *state) { s.write(); s.cache.record, s.appended = s.current, true })
	step(mayWrite && s.cache.record == nothing, "a write bypasses the journal", (*state).write)
	step(running, "a flush succeeds", (*state).flush)
	step(s.staged, "an unrelated transaction commits", (*state).commit)
	step(s.admitted, "the replica leaves the activity log", (*state).leave)
	step(running && s.db.layer, "the layer is discarded", func(s *state) { s.commit(); s.db.layer, s.discarded = false, true })
	step(true, "the data reaches the disk", func(s *state) { s.disk.data = s.cache.data })
	step(true, "the journal's records reach the disk", func(s *state) { s.disk.entry, s.disk.record = s.cache.entry, s.cache.record })
	step(true, "the journal's header reaches the disk", func(s *state) { s.disk.listed = s.cache.listed })
	step(true, stepLabels[s.step], m.proceed)
	step(s.crashes < maxCrashes, "the process is killed", (*state).crash)
	step(s.crashes < maxCrashes, "the power fails", func(s *state) { s.crash(); s.cache = s.disk })
	step(s.step == readEntries && s.cache.entry > s.db.covered, "the end of the journal is erased", (*state).eraseEnd)
	step(s.step == readEntries, "the journal is lost, and given up", m.loseJournal)
	return out
}

var stepLabels = [...]string{
	idle:          "a checkpoint begins",
	syncFile:      "the checkpoint syncs the file",
	commitEntries: "the checkpoint commits the entries",
	freeJournal:   "the checkpoint frees the journal",
	readEntries:   "the new process commits the journal's entries",
	replay:        "the new process replays the journal",
}

func (s *state) appendEntry() {
	s.entries++
	s.cache.entry, s.waiting, s.staged, s.appended = s.entries, true, true, true
}

func (m *Model) admit(s *state) {
	if m.Without != EntrySync {
		s.syncJournal()
	}
	s.waiting, s.admitted = false, true
}

func (s *state) write() {
	s.writes++
	s.current, s.cache.data = s.writes, s.writes
}

func (s *state) syncJournal() {
	s.disk.entry, s.disk.record, s.disk.listed = s.cache.entry, s.cache.record, s.cache.listed
}

func (s *state) flush() {
	s.syncJournal()
	if s.flushed = s.current; s.cache.record != s.current {
		s.disk.data = s.cache.data
	}
}

// commit is the beginning of every transaction.
func (s *state) commit() {
	if s.staged {
		s.apply(s.entries)
	}
	s.staged = false
}

func (s *state) apply(entry uint8) {
	s.db.open, s.db.layer, s.db.covered = true, s.db.layer || entry == 1, entry
}

func (s *state) leave() {
	s.syncJournal()
	s.disk.data, s.flushed, s.clean = s.cache.data, s.current, s.current
	s.commit()
	s.db.open, s.admitted = false, false
}

func (s *state) crash() {
	s.crashes++
	s.process = process{step: readEntries}
}

func (m *Model) loseJournal(s *state) {
	s.emptyJournal()
	if s.db.open || m.Without != EntryLost {
		s.db.open, s.db.outdated = true, true
	}
}

// eraseEnd destroys the last entry and all later records, without a trace in the ring.
func (s *state) eraseEnd() {
	s.cache.entry, s.cache.record, s.disk.entry, s.disk.record = nothing, nothing, nothing, nothing
}

func (s *state) emptyJournal() {
	s.cache, s.disk = files{data: s.cache.data}, files{data: s.disk.data}
}

// proceed does the next step of a checkpoint or of a start.
func (m *Model) proceed(s *state) {
	step := s.step
	s.step++
	switch step {
	case idle:
		s.appended = false
	case syncFile:
		s.disk.data = s.cache.data
	case commitEntries:
		if m.Without != EntryCheckpoint {
			s.commit()
		}
	case freeJournal:
		if s.step = idle; !s.appended {
			s.emptyJournal()
		}
	case readEntries:
		m.readEntries(s)
	case replay:
		s.replay()
	}
}

func (m *Model) readEntries(s *state) {
	entry := max(s.cache.entry, s.cache.listed)
	isNew := entry > s.db.covered || entry != nothing && m.Without == EntryOnce
	if isNew && m.Without != EntryReplay {
		s.apply(entry)
	}
	if s.cache.listed > s.cache.entry && m.Without != EntryTorn {
		s.db.outdated = true // any other replica is the better source
	}
}

// replay ends a start. The cluster then verifies or rebuilds the replica, which stays in the log.
func (s *state) replay() {
	value := s.cache.data
	if s.db.open && s.cache.record != nothing {
		value = s.cache.record
	}
	switch {
	case value != s.clean && !s.db.open:
		s.wrong = unlogged
	case value < s.flushed && !s.db.outdated:
		s.wrong = lostWrite
	case s.db.layer && s.discarded:
		s.wrong = revived
	}
	s.emptyJournal()
	s.cache.data, s.disk.data, s.current, s.flushed = value, value, value, value
	s.step, s.admitted, s.db.outdated = idle, s.db.open, false
}
