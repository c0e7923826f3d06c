package create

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
	running := s.step < recreate
	mayWrite := running && s.writes < maxWrites
	step(mayWrite, "a write is journaled", func(s *state) { s.write(); s.cache.record, s.appended = s.current, true })
	step(mayWrite && s.cache.record == nothing, "a write bypasses the journal", func(s *state) { s.write(); s.bypassed, s.inFile = true, true })
	step(running, "a flush succeeds", m.flush)
	step(true, "the name reaches the disk", func(s *state) { s.disk.named = s.cache.named })
	step(true, "the data reaches the disk", func(s *state) { s.disk.data = s.cache.data })
	step(true, "the record reaches the disk", func(s *state) { s.disk.record = s.cache.record })
	step(true, stepLabels[s.step], m.proceed)
	step(s.crashes < maxCrashes, "the process is killed", (*state).crash)
	step(s.crashes < maxCrashes, "the power fails", func(s *state) { s.crash(); s.cache, s.rebooted, s.lossy = s.disk, true, true })
	return out
}

var stepLabels = [...]string{
	idle:          "a checkpoint begins",
	syncFile:      "the checkpoint syncs the file",
	syncDirectory: "the checkpoint syncs the directory",
	removeMark:    "the checkpoint removes the mark",
	freeJournal:   "the checkpoint frees the journal",
	recreate:      "the new process looks at the provisional file",
	settle:        "the new process syncs the file and its directory, and removes the mark",
	replay:        "the new process replays the journal",
}

func (s *state) write() {
	s.writes++
	s.current, s.cache.data = s.writes, s.writes
}

func (m *Model) flush(s *state) {
	s.disk.record, s.flushed = s.cache.record, s.current
	if s.bypassed {
		s.disk.data, s.bypassed = s.cache.data, false
	}
	if s.provisional && s.inFile && m.Without != CreateFlush {
		s.disk.named, s.provisional = true, false
	}
}

func (s *state) crash() {
	s.crashes++
	s.process = process{step: recreate}
}

// proceed does the next step of a checkpoint or of a start.
func (m *Model) proceed(s *state) {
	step := s.step
	s.step++
	switch step {
	case idle:
		s.appended = false
	case syncFile:
		s.disk.data, s.bypassed = s.cache.data, false
	case syncDirectory:
		s.disk.named = s.disk.named || m.Without != CreateName
	case removeMark:
		s.provisional = s.provisional && m.Without == CreateCheckpoint
	case freeJournal:
		if s.step = idle; !s.appended {
			s.cache.record, s.disk.record = nothing, nothing
		}
	default:
		m.recover(s, step)
	}
}

func (m *Model) recover(s *state, step uint8) {
	suspect := s.rebooted && m.Without != CreateAgain || m.Without == CreateKeep
	switch {
	case step == recreate && s.provisional && suspect:
		s.cache.named, s.cache.data = true, nothing
	case step == settle:
		if s.provisional {
			s.disk.named, s.disk.data = s.cache.named, s.cache.data
		}
		s.provisional, s.rebooted = false, false
	case step == replay:
		value := cmp.Or(s.cache.record, s.cache.data)
		s.wrong = !s.cache.named || value < s.flushed || !s.lossy && value != s.current
		s.cache.data, s.cache.record, s.disk.data, s.disk.record = value, nothing, value, nothing
		s.step, s.current, s.flushed, s.lossy = idle, value, value, false
	}
}
