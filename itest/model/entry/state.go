// Package entry models a replica that enters the activity log through the journal (Jentry). Its
// first entry also adds a layer. After a crash, a replica that has changed must be in the log, and
// must have its flushed writes or be marked as outdated.
package entry

import "pstorage/itest/model/search"

// Entries and the values of the block are numbered from 1.
const nothing uint8 = 0

const maxWrites, maxEntries, maxCrashes = 3, 3, 2

// files is the content of the page cache or of the disk.
type files struct {
	data   uint8
	entry  uint8 // the replica's last entry in the journal
	record uint8 // the block's last record there
	listed uint8 // the last entry that the journal's header repeats
}

// database is the store's durable state.
type database struct {
	open, layer bool
	outdated    bool  // the replica may lack any write
	covered     uint8 // the last entry that it has
}

// The steps of a checkpoint and of a start after a crash, each named for what it does next.
const (
	idle uint8 = iota
	syncFile
	commitEntries
	freeJournal
	readEntries
	replay
)

// process is what a crash loses.
type process struct {
	step     uint8
	waiting  bool // a write waits for the journal's sync
	admitted bool // writes may change the file
	staged   bool // the next transaction includes the last entry
	appended bool // since the checkpoint began
}

// The violations.
const (
	unlogged uint8 = iota + 1
	lostWrite
	revived
)

var violations = [...]string{
	unlogged:  "after a crash, a replica that has changed is not in the activity log",
	lostWrite: "after a crash, the replica lacks a flushed write, and is not marked as outdated",
	revived:   "a discarded layer has returned",
}

// state is the whole state.
type state struct {
	process
	cache, disk files
	db          database

	current, flushed, clean  uint8 // clean is the value with which the replica last left the log
	discarded                bool
	wrong                    uint8
	writes, entries, crashes uint8
}

// Model is one search.
type Model struct{ Without Rule }

// Start returns a clean replica.
func (m *Model) Start() state { return state{} }

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string { return violations[s.wrong] }

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) pack(p *search.Packer) {
	p.Num(&s.step, 3)
	for _, n := range []*uint8{&s.cache.data, &s.cache.entry, &s.cache.record, &s.disk.data, &s.disk.entry, &s.disk.record, &s.db.covered,
		&s.cache.listed, &s.disk.listed, &s.current, &s.flushed, &s.clean, &s.wrong, &s.writes, &s.entries, &s.crashes} {
		p.Num(n, 2)
	}
	for _, f := range []*bool{&s.waiting, &s.admitted, &s.staged, &s.appended, &s.db.open, &s.db.layer, &s.db.outdated, &s.discarded} {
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
