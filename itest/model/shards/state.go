// Package shards models the three shards of a 2+1 pack on four hosts, while two jobs move or
// rebuild them at once (docs/internals/packs.md). A host or a shard fails only when the earlier
// failure has been repaired, so the pack must stay readable. Power cuts and outages can come at any
// time.
package shards

import "pstorage/itest/model/search"

const (
	dataShards = 2
	shardCount = 3
	hosts      = 4
	maxJobs    = 2
	maxFaults  = 2
)

// The contents of a file.
const (
	missing uint8 = iota
	intact
	wrong  // its checksums match, but it was decoded wrongly
	failed // by a fault that recovery knows of
)

// file is one copy of a shard.
type file struct {
	shard, host, content uint8
	durable              bool
	doomed               bool // an order to remove it is on its way
}

// The steps of a job, each named for what it does next.
const (
	plan uint8 = iota
	write
	sync
	commit
	ended
)

// job writes a shard to a new file.
type job struct {
	step     uint8
	replaces uint8 // a file
}

// state is the whole state.
type state struct {
	files  [shardCount + maxJobs]file // the original shards, then the file of each job
	jobs   [maxJobs]job
	record [shardCount]uint8 // the file that the metadata names for each shard

	offline      [hosts]bool
	faults       uint8
	powerCut     bool
	restored     bool // the metadata, from a copy of the start
	declaredLost bool
}

// Model is one search.
type Model struct{ Without Rule }

// Start: shard n is on host n.
func (m *Model) Start() (s state) {
	for n := range uint8(shardCount) {
		s.files[n], s.record[n] = file{shard: n, host: n, content: intact, durable: true}, n
	}
	return s
}

// count returns for how many of the pack's shards a condition holds.
func (s *state) count(holds func(file) bool) (n int) {
	for _, number := range s.record {
		if holds(s.files[number]) {
			n++
		}
	}
	return n
}

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string {
	switch {
	case s.count(func(f file) bool { return f.content == intact }) < dataShards:
		return "one failure has destroyed the pack"
	case s.declaredLost:
		return "a pack is declared lost although enough shards exist"
	}
	return ""
}

// Prune leaves a state as it is.
func (m *Model) Prune(*state) {}

// Canonical leaves a state as it is.
func (m *Model) Canonical(*state) {}

func (s *state) code(p *search.Packer) {
	for i := range s.files {
		f := &s.files[i]
		p.Num(&f.shard, 2)
		p.Num(&f.host, 2)
		p.Num(&f.content, 2)
		p.Flag(&f.durable)
		p.Flag(&f.doomed)
	}
	for i := range s.jobs {
		p.Num(&s.jobs[i].step, 3)
		p.Num(&s.jobs[i].replaces, 3)
	}
	for i := range s.record {
		p.Num(&s.record[i], 3)
	}
	for i := range s.offline {
		p.Flag(&s.offline[i])
	}
	p.Num(&s.faults, 2)
	p.Flag(&s.powerCut)
	p.Flag(&s.restored)
	p.Flag(&s.declaredLost)
}

// Encode packs a state.
func (m *Model) Encode(s *state) search.Key {
	var p search.Packer
	s.code(&p)
	return p.Key()
}

// Decode unpacks a state.
func (m *Model) Decode(k search.Key) (s state) {
	s.code(search.Unpack(k))
	return s
}
