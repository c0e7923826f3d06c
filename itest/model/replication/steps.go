// Package replication models the rules that keep data safe (docs/internals/rules.md) as a system of
// states and steps. It is small enough to explore all states, and still has everything that can go
// wrong: one file, one chunk, one block, two layers (a snapshot may be taken), three chunk servers,
// two clients that may both believe that they hold the lease, lost and late messages, crashes of
// processes and of operating systems, torn and damaged blocks, lost files, failed syncs, a rebuild,
// a sweep, a journal.
//
// # DESIGN
//
// Invariants, checked in every state (check.go):
//   - A read never returns an older write than one that was acknowledged, or read, before it. The
//     exception is an unflushed write that every in-sync replica has lost with its operating
//     system, or that only members had which were down or had lost a file.
//   - A frozen layer never changes, and is the same on every in-sync replica.
//   - When the holder has nothing in flight, all in-sync replicas are equal. So they are when the
//     file counts as closed clean.
//   - Recovery from a crash does not leave a single copy by dropping one that has every flushed
//     write.
//   - Damaged data are never taken as good.
//   - If a flush succeeds, no write that it covers, and that was acknowledged to the same client,
//     is lost.
//
// The metadata servers act as one atomic unit, as Raft ensures. There is no time: a lease may end
// at any moment, and a client that has lost it may go on sending writes for ever. Only its reads
// are assumed to stop (R1). The metadata servers know at once when a server is down.
//
// A step is a function of the state. It adds every state that can follow to a turn, each with a
// description of what has happened.
package replication

import "pstorage/itest/model/search"

// Bounds limit what can happen in a run, so that the exploration ends.
type Bounds struct {
	Holders   int // servers in sync at the start
	Former    int // servers dropped before the start, each with an unacknowledged write
	Writes    int // issued
	Leases    int // granted
	Crashes   int // of chunk servers' processes
	Power     int // crashes of their operating systems
	Rebuilds  int
	Rots      int  // blocks damaged
	Erasures  int  // files that crashed replicas lose; not with rebuilds or damaged blocks
	GiveUps   int  // damaged blocks of the only replica that are replaced by copies of dropped ones, or given up; not with journals
	Sweeps    int  // removals
	Failures  int  // of syncs
	Drops     int  // by holders; less than 0: no limit
	Takeovers int  // by recovery
	Restores  int  // of the metadata, from a copy of the start
	Snapshots bool // one may be taken
	Torn      bool // a process may die in the middle of a write
	TornCuts  bool // a power cut may leave an unsynced write in part; not with journals or rebuilds
	RotsAlike bool // two disks may damage a block in the same way, against the assumption of R6trial
	Journal   bool // the chunk servers have journals
	Bypass    bool // writes may bypass the journals
	Skips     bool // a flush may skip servers while the chunk is unchanged
	Copies    bool // the copy of a clean replica may leave the activity log
	CatchUps  bool // an unverified member catches up in place if the chunk needs it; otherwise every catch-up fails
	Replaces  bool // a rebuild may begin while a member is down
	Losses    bool // check that a successful flush covers no lost write of its client
}

// Model is the system to search: the rules, perhaps without one, within bounds.
type Model struct {
	Bounds
	Without Rule
}

func (m *Model) off(r Rule) bool { return m.Without == r }

// Start implements search.System.
func (m *Model) Start() State {
	s := State{version: 1, insync: 1<<m.Holders - 1}
	for j := range s.servers {
		s.servers[j] = server{up: true, version: 1}
		if s.insync.has(j) {
			s.servers[j].has, s.servers[j].role = true, member
		}
	}
	if m.Restores > 0 {
		s.copied = s.insync
	}
	for k := range m.Former {
		s.used.writes++
		s.servers[m.Holders+k].former(s.used.writes, m.Journal)
	}
	return s
}

// former makes a server one that was dropped, and that knows it.
func (v *server) former(write uint8, journal bool) {
	v.has, v.value[0] = true, write
	v.synced = v.value
	if journal {
		v.journal(0, write)
		v.logSynced = v.log
	}
}

// turn collects the states that can follow.
type turn struct {
	*Model
	s   *State
	out []search.Step[State]
}

// then adds a step that leads to state n.
func (t *turn) then(n State, format string, args ...uint8) {
	t.out = append(t.out, search.Step[State]{Label: search.Say(format, args...), Next: n})
}

// Steps implements search.System.
func (m *Model) Steps(s *State, out []search.Step[State]) []search.Step[State] {
	t := turn{m, s, out}
	s.sortNet()
	for i := range s.clients {
		t.client(i)
	}
	for k := range s.net {
		if s.net[k].id != 0 {
			t.deliver(k)
		}
	}
	for j := range s.servers {
		t.server(j)
	}
	t.rebuild()
	t.sweep()
	t.damage()
	t.erase()
	t.restore()
	return t.out
}

// letter returns a client's name.
func letter(i int) uint8 { return uint8('A' + i) }
