// Package create models one block of a new chunk file on a chunk server with a journal (Jcreate).
// The file is provisional: it takes writes before it or its name is durable. No crash may lose a
// flushed write, and a crash of the process may lose none.
package create

import "pstorage/itest/model/search"

// The values of the block are nothing and the numbers of the writes.
const nothing uint8 = 0

const maxWrites, maxCrashes = 3, 2

// files is the content of the page cache or of the disk.
type files struct {
	named  bool // the directory has the file
	data   uint8
	record uint8 // the block's last record in the journal
}

// The steps of a background sync and of a start after a crash, each named for what it does next.
const (
	idle uint8 = iota
	syncFile
	syncDirectory
	removeMark
	freeJournal
	recreate
	settle
	replay
)

// process is what a crash loses.
type process struct {
	step     uint8
	bypassed bool // a write has bypassed the journal since the last sync of the file
	inFile   bool // a write has bypassed it at any time
	appended bool // since the background sync began
}

// state is the whole state.
type state struct {
	process
	cache, disk files
	provisional bool // in the database
	rebooted    bool // since the database has recorded the boot
	lossy       bool // the power has failed since the last complete start

	current, flushed uint8
	wrong            bool
	writes, crashes  uint8
}

// Model is one search.
type Model struct{ Without Rule }

// Start: the file was just created, and the database has its mark.
func (m *Model) Start() state { return state{cache: files{named: true}, provisional: true} }

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	if s.wrong {
		return "after a crash, the file is missing or lacks a write that it must have"
	}
	return ""
}

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	for _, n := range []*uint8{&s.step, &s.cache.data, &s.cache.record, &s.disk.data, &s.disk.record, &s.current, &s.flushed, &s.writes, &s.crashes} {
		p.Num(n, 3)
	}
	for _, f := range []*bool{&s.bypassed, &s.inFile, &s.appended, &s.cache.named, &s.disk.named, &s.provisional, &s.rebooted, &s.lossy, &s.wrong} {
		p.Flag(f)
	}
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
