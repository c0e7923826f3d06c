package trim

import (
	"cmp"

	"pstorage/itest/model/search"
)

// Steps appends everything that can happen in a state.
func (m *Model) Steps(s *state, out []search.Step[state]) []search.Step[state] {
	step := func(possible bool, label string, change func(*state)) {
		if next := *s; possible {
			change(&next)
			out = append(out, search.Step[state]{Label: search.Say(label), Next: next})
		}
	}
	running := s.step < syncJournal
	free := running && s.writing == nothing
	durablyZeros := s.disk.code == zeros || m.Without == TrimPunch
	step(free && s.discards < maxDiscards, "the block is discarded", (*state).discard)
	step(free && firstWrite+s.writes <= lastWrite, "a write stores its data", m.writeData)
	step(s.writing != nothing, "the write is answered", m.answer)
	step(free, "a flush syncs the journal", func(s *state) { s.syncJournal(); s.allowed = 1 << s.current })
	step(free && s.code == zeros && durablyZeros, "discarded data is punched", func(s *state) { s.cache.data = nothing })
	step(true, "the code reaches the disk", func(s *state) { s.disk.code = s.cache.code })
	step(true, "the data reaches the disk", func(s *state) { s.disk.data = s.cache.data })
	step(true, "the record reaches the disk", func(s *state) { s.disk.record = s.cache.record })
	step(true, stepLabels[s.step], m.proceed)
	step(s.crashes < maxCrashes, "the process is killed", (*state).crash)
	step(s.crashes < maxCrashes, "the power fails", func(s *state) { s.crash(); s.cache, s.uncertain = s.disk, true })
	return out
}

var stepLabels = [...]string{
	idle:        "a checkpoint begins",
	syncData:    "the checkpoint syncs the file",
	storeCode:   "the checkpoint stores the deferred checksum",
	syncCode:    "the checkpoint syncs the file again, and frees the journal",
	syncJournal: "the new process syncs the journal",
	replayData:  "the replay writes the data",
	replayCode:  "the replay writes the code",
	clearBlock:  "the replay ends, and the replica is cleared",
}

func (s *state) discard() {
	s.discards++
	s.code, s.cache.code, s.deferral = zeros, zeros, notDeferred
	s.allowed |= 1 << zeros
	s.append(zeros, false)
}

func (m *Model) writeData(s *state) {
	s.writing = firstWrite + s.writes
	s.writes++
	s.cache.data = s.writing
	s.allowed |= 1 << s.writing
	if s.code == zeros && m.Without != TrimDefer {
		s.deferral = deferred
	}
}

func (m *Model) answer(s *state) {
	s.code, s.writing = s.writing, nothing
	if s.deferral == notDeferred {
		s.cache.code = s.code
	}
	s.append(s.code, s.deferral != notDeferred && m.Without != TrimRecord)
}

// append adds the record of an answered request. It stays in memory unless it is needed at once,
// or supersedes another.
func (s *state) append(value uint8, atOnce bool) {
	supersedes := s.unwritten != nothing || s.cache.record != nothing
	s.current, s.unwritten, s.appended = value, value, true
	if atOnce || supersedes {
		s.cache.record, s.unwritten = value, nothing
	}
}

func (s *state) syncJournal() {
	s.cache.record, s.unwritten = cmp.Or(s.unwritten, s.cache.record), nothing
	s.disk.record = s.cache.record
}

func (s *state) syncFile() { s.disk.code, s.disk.data = s.cache.code, s.cache.data }

func (s *state) freeJournal() { s.unwritten, s.cache.record, s.disk.record = nothing, nothing, nothing }

func (s *state) crash() {
	s.crashes++
	s.uncertain = s.uncertain || s.writing != nothing
	s.process = process{step: syncJournal}
}

// proceed does the next step of a checkpoint or of a start.
func (m *Model) proceed(s *state) {
	step := s.step
	s.step++
	switch step {
	case idle:
		if s.appended = false; s.deferral == deferred {
			s.deferral = covered
		}
	case syncData:
		s.syncFile()
	case storeCode:
		if s.deferral == covered || s.deferral == deferred && m.Without == TrimCovered {
			s.cache.code, s.deferral = s.code, notDeferred
		}
	case syncCode:
		if s.step = idle; m.Without != TrimCheckpoint {
			s.syncFile()
		}
		if !s.appended {
			s.freeJournal()
		}
	default:
		m.recover(s, step)
	}
}

func (m *Model) recover(s *state, step uint8) {
	switch record := s.cache.record; {
	case step == syncJournal && m.Without != TrimReplay:
		s.syncJournal()
	case step == replayData && record >= firstWrite:
		s.cache.data = record
	case step == replayCode && record != nothing:
		if s.cache.code = record; record == zeros {
			s.cache.data = nothing
		}
	case step == clearBlock:
		s.clear()
	}
}

// clear makes the block match its code, as if no other replica had it. A checksum over a hole
// becomes absent.
func (s *state) clear() {
	if s.cache.code >= firstWrite {
		s.cache.code = s.cache.data
	} else {
		s.cache.data = nothing
	}
	s.syncFile()
	s.freeJournal()
	value := s.cache.code
	s.wrong = s.allowed&(1<<value) == 0 || !s.uncertain && value != s.current
	s.process, s.current, s.allowed, s.uncertain = process{code: value}, value, 1<<value, false
}
