// Package trim models one block of a clone on one chunk server with a journal (Trim). The block is
// discarded and written again, while the kernel writes its code, its data and the journal back in
// any order. Neither the parent's data nor discarded data may reappear after a crash.
package trim

import "pstorage/itest/model/search"

// The values of the block. As a code, a written value stands for its checksum.
const (
	nothing uint8 = iota // the code Absent, which shows the parent; a hole; no record
	zeros
	firstWrite
	lastWrite = firstWrite + 2
)

const maxDiscards, maxCrashes = 2, 2

// files is the content of the page cache or of the disk.
type files struct {
	code, data uint8
	record     uint8 // the block's last record in the journal
}

// The states of a deferred checksum.
const (
	notDeferred uint8 = iota
	deferred
	covered // by the sync in progress
)

// The steps of a checkpoint and of a start after a crash, each named for what it does next.
const (
	idle uint8 = iota
	syncData
	storeCode
	syncCode
	syncJournal
	replayData
	replayCode
	clearBlock
)

// process is what a crash loses.
type process struct {
	code      uint8
	deferral  uint8
	writing   uint8 // the value whose data is in the file, but whose write is not answered
	unwritten uint8 // a record that the operating system does not have yet
	step      uint8
	appended  bool // since the checkpoint began
}

// state is the whole state.
type state struct {
	process
	cache, disk files

	current                   uint8 // the value of the last answered request
	allowed                   uint8 // the values that a power cut may leave, a bit for each
	uncertain                 bool  // since the crash, any of them is right
	wrong                     bool
	writes, discards, crashes uint8
}

// Model is one search.
type Model struct{ Without Rule }

// Start: the block shows the parent's data.
func (m *Model) Start() state { return state{allowed: 1 << nothing} }

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	if s.wrong {
		return "after a crash, the block has a value that it must not have"
	}
	return ""
}

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	for _, n := range []*uint8{&s.code, &s.deferral, &s.writing, &s.unwritten, &s.step, &s.cache.code, &s.cache.data, &s.cache.record,
		&s.disk.code, &s.disk.data, &s.disk.record, &s.current, &s.writes, &s.discards, &s.crashes} {
		p.Num(n, 3)
	}
	p.Num(&s.allowed, 5)
	p.Flag(&s.appended)
	p.Flag(&s.uncertain)
	p.Flag(&s.wrong)
}

// Encode packs a state.
func (m *Model) Encode(s *state) search.Key {
	var p search.Packer
	s.pack(&p)
	return p.Key()
}

// Decode unpacks a state.
func (m *Model) Decode(k search.Key) (s state) {
	s.pack(search.Unpack(k))
	return s
}
