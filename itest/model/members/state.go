// Package members models metadata servers of which one may forget, because it was restored from an
// older copy of its folder. Raft assumes that no member forgets. The rules R14
// (docs/internals/rules.md) make up for that with what the other servers remember.
//
// There are three members and a chunk server. Logs are sequences of entries, each created once. The
// first entry of a new leader is its own. Messages are not modelled: a vote, the replication of a
// leader's whole log, and a message to a chunk server happen at once, in any order, or never.
package members

import "pstorage/itest/model/search"

const (
	members      = 3
	chunkServers = 1
	majority     = members/2 + 1

	maxLog     = 5
	maxEntries = 7 // most that are ever created
	maxTerm    = 4
	nobody     = members
)

// entry is the number of an entry, from 1 in the order of creation; 0 is none.
type entry = uint8

// log is a member's log; unused places are 0.
type log [maxLog]entry

func (l *log) len() (n uint8) {
	for n < maxLog && l[n] != 0 {
		n++
	}
	return n
}

// has reports whether the log has the entry at this position.
func (l *log) has(p position) bool { return p.index == 0 || l[p.index-1] == p.entry }

// position is a place in a log, counted from 1, and the entry there.
type position struct {
	index uint8
	entry entry
}

// mark is how far a log reaches, in the form in which Raft compares logs.
type mark struct{ term, index uint8 }

func (m mark) reaches(other mark) bool {
	return m.term > other.term || m.term == other.term && m.index >= other.index
}

// folder is what a member has stored on its disk.
type folder struct {
	log   log
	term  uint8
	vote  uint8 // the candidate that it has voted for in that term, or none
	known uint8 // how many entries it knows to be committed
}

// member is a metadata server.
type member struct {
	folder
	up    bool
	leads bool
	votes uint8 // as a candidate: the members that have voted for it, a bit for each
	// proven: at some moment since its start, its log has had all entries committed until then.
	proven bool
	// asked: it has heard from all servers that could know more, and of how far their logs reached.
	asked bool
	floor mark
}

// chunkServer remembers the highest committed position that it was told.
type chunkServer struct {
	up   bool
	seen position
}

// state is the whole state.
type state struct {
	members [members]member
	servers [chunkServers]chunkServer
	terms   [maxEntries + 1]uint8 // of each entry
	made    uint8
	crashes uint8
	restore uint8
	broken  broken
}

// broken is a violation that a step has found.
type broken uint8

const (
	fine broken = iota
	forgotten
	obeyed
	lost
)

func (m *Model) text(b broken) string {
	return [...]string{"", "a leader serves that lacks what a chunk server has seen committed",
		"a chunk server takes orders from a leader that lacks what it has seen committed",
		"the last copy of what a chunk server has seen committed is gone"}[b]
}

// Bounds limit what is explored.
type Bounds struct {
	Crashes  int  // of metadata servers and chunk servers
	Restores int  // of metadata servers' folders, from copies made at the start
	Entries  int  // created, with those that begin a term
	Behind   bool // one member is down from the start
	// Impatient: the members wait for the chunk server only for a time. Then a leader that lacks
	// entries may serve. But the chunk server does not obey it, and existing copies stay.
	Impatient bool
}

// Model is one search.
type Model struct {
	Bounds
	Without Rule
}

// Start: member 0 leads, and all members have its first entry.
func (m *Model) Start() (s state) {
	s.made, s.terms[1] = 1, 1
	s.crashes, s.restore = uint8(m.Crashes), uint8(m.Restores)
	for i := range s.members {
		s.members[i] = member{folder: beginning(), up: true, proven: true}
	}
	s.members[0].leads = true
	if m.Behind {
		s.members[1] = member{folder: beginning()}
	}
	for i := range s.servers {
		s.servers[i].up = true
	}
	return s
}

func beginning() folder { return folder{log: log{1}, term: 1, vote: 0, known: 1} }

func (s *state) reach(l *log) mark {
	n := l.len()
	if n == 0 {
		return mark{}
	}
	return mark{s.terms[l[n-1]], n}
}

// Violation says what is wrong with a state.
func (m *Model) Violation(s *state) string { return m.text(s.broken) }

// Prune removes what a proven member was told when it started, and whom a member has voted for:
// steps only ask whether it has voted.
func (m *Model) Prune(s *state) {
	for i := range s.members {
		n := &s.members[i]
		if n.proven {
			n.asked, n.floor = false, mark{}
		}
		if n.vote != nobody {
			n.vote = 0
		}
	}
}

// Canonical sorts the members, since all of them follow the same rules. A candidate leads as soon
// as it gets a second vote, so the only vote that it can have is its own.
func (m *Model) Canonical(s *state) {
	var ranks [members]uint64
	for i := range s.members {
		ranks[i] = s.members[i].rank()
		for k := i; k > 0 && ranks[k] < ranks[k-1]; k-- {
			ranks[k], ranks[k-1] = ranks[k-1], ranks[k]
			s.members[k], s.members[k-1] = s.members[k-1], s.members[k]
		}
	}
	for i := range s.members {
		if n := &s.members[i]; n.votes != 0 {
			n.votes = 1 << i
		}
	}
}

// Canonical relies on a majority of two.
var _ = [1]struct{}{}[majority-2]

// rank is a number that differs between members unless they are alike but for their names.
func (m *member) rank() (r uint64) {
	for _, e := range m.log {
		r = r<<3 | uint64(e)
	}
	for _, n := range [...]uint8{m.term, m.vote, m.known, m.floor.term, m.floor.index} {
		r = r<<3 | uint64(n)
	}
	for _, b := range [...]bool{m.up, m.leads, m.proven, m.asked, m.votes != 0} {
		if r <<= 1; b {
			r++
		}
	}
	return r
}

// Encode packs a state.
func (m *Model) Encode(s *state) search.Key {
	p := &search.Packer{}
	s.pack(p)
	return p.Key()
}

// Decode unpacks a state.
func (m *Model) Decode(k search.Key) (s state) {
	s.pack(search.Unpack(k))
	return s
}

func (s *state) pack(p *search.Packer) {
	for i := range s.members {
		s.members[i].pack(p)
	}
	for i := range s.servers {
		p.Flag(&s.servers[i].up)
		p.Num(&s.servers[i].seen.index, 3)
		p.Num(&s.servers[i].seen.entry, 3)
	}
	for i := range s.terms {
		p.Num(&s.terms[i], 3)
	}
	p.Num(&s.made, 3)
	p.Num(&s.crashes, 3)
	p.Num(&s.restore, 2)
	p.Num((*uint8)(&s.broken), 2)
}

func (m *member) pack(p *search.Packer) {
	for i := range m.log {
		p.Num(&m.log[i], 3)
	}
	p.Num(&m.term, 3)
	p.Num(&m.vote, 2)
	p.Num(&m.known, 3)
	p.Num(&m.votes, members)
	for _, b := range []*bool{&m.up, &m.leads, &m.proven, &m.asked} {
		p.Flag(b)
	}
	p.Num(&m.floor.term, 3)
	p.Num(&m.floor.index, 3)
}
