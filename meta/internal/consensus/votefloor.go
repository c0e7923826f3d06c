package consensus

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"pstorage/internal/retry"
	"pstorage/meta/raft/position"
)

// VoteFloor keeps a member from voting, and from being elected, until it is known to have every
// committed entry (R14). Raft relies on members that do not forget. A member whose directory was
// restored from an older copy has forgotten entries. Together with one that was down it could form
// a majority that misses every later change.
//
// A member that has just been started is not proven: it follows a leader, and does nothing else. It
// is proven when it has all that a leader has committed. Where there is no leader, it is proven
// when every server that could know more has answered ([Prover] asks), and none knows more.
// Meanwhile it may vote for a candidate whose log reaches as far as any that it has heard of.
//
// If another server reports a committed entry that this log misses, that counts at any time.
type VoteFloor struct {
	log     *slog.Logger
	seen    *position.Record // what this server has seen committed
	changed chan struct{}    // this server has heard of an entry that the log misses, or the member is proven

	mu       sync.Mutex
	history  *History // nil: Raft has not been started
	proven   bool
	asked    bool   // every server that could know more has answered
	reach    Mark   // the farthest that the others' logs reach
	term     uint64 // the latest that the others had heard of
	received map[string]*receivedClaim
	spoke    map[string]time.Time // when each server last reported by itself, rather than through another
	waits    string               // the reason for the wait
}

// receivedClaim is the last claim of another server.
type receivedClaim struct {
	position.Claim
	held bool // the log has it
}

// Mark is how far a log reaches, in the order that Raft compares logs by.
type Mark struct{ Term, Index uint64 }

// MarkOf returns the mark of a log that ends at p.
func MarkOf(p position.Position) Mark { return Mark{p.Term, p.Index} }

// Reaches reports whether m is at least as recent as other.
func (m Mark) Reaches(other Mark) bool {
	return m.Term > other.Term || m.Term == other.Term && m.Index >= other.Index
}

// errUnproven: this server neither votes nor stands for election.
var errUnproven = errors.New("this metadata server may lack committed changes")

// NewVoteFloor returns the floor of a member that is not proven yet.
func NewVoteFloor(log *slog.Logger, seen *position.Record) *VoteFloor {
	return &VoteFloor{log: log, seen: seen, changed: make(chan struct{}, 1), received: map[string]*receivedClaim{},
		spoke: map[string]time.Time{}, waits: "it has just started"}
}

// begin gives the floor the log that it compares claims with.
func (f *VoteFloor) begin(h *History) {
	if f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.history = h
}

// committed returns the last entry of the log that this server knows to be committed, in this run
// or an earlier one. No entry up to it may be discarded.
func (f *VoteFloor) committed() uint64 {
	f.mu.Lock()
	h := f.history
	f.mu.Unlock()
	if h == nil {
		return 0
	}
	known, before := h.raft.CommitIndex(), f.seen.Get()
	if generation, err := h.generation(); err != nil || before.Generation != generation || before.Index <= known {
		return known
	}
	if holds, err := h.holds(before); err != nil || !holds {
		return known
	}
	return before.Index
}

func (f *VoteFloor) signal() {
	retry.Wake(f.changed)
}

// Receive records another server's claim of what it has seen committed. It reports whether this
// server's log misses it.
func (f *VoteFloor) Receive(c position.Claim) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	h := f.received[c.Who]
	if h == nil || h.Position != c.Position {
		h = &receivedClaim{Claim: c}
		f.received[c.Who] = h
	}
	lacks := f.lacks(h)
	if lacks {
		f.signal()
	}
	return lacks
}

// lacks reports whether the log misses a claim. It is called with mu held.
func (f *VoteFloor) lacks(h *receivedClaim) bool {
	if h.held || f.history == nil {
		return false
	}
	holds, err := f.history.holds(h.Position)
	if err != nil {
		f.log.Error("cannot compare the log with the commit positions of other servers", "error", err)
	}
	h.held = holds
	return !holds
}

// missing returns the claims that the log misses. It is called with mu held.
func (f *VoteFloor) missing() (out []position.Claim) {
	for _, who := range slices.Sorted(maps.Keys(f.received)) {
		if h := f.received[who]; f.lacks(h) {
			out = append(out, h.Claim)
		}
	}
	return out
}

// Claims returns all claims, to pass them on to other servers.
func (f *VoteFloor) Claims() (out []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, who := range slices.Sorted(maps.Keys(f.received)) {
		out = append(out, f.received[who].Encode())
	}
	return out
}

// HasClaim reports whether there is a claim of a server.
func (f *VoteFloor) HasClaim(who string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.received[who] != nil
}

// HasCalled notes that a server has reported by itself; Receive has recorded its claim.
func (f *VoteFloor) HasCalled(who string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.spoke[who] = time.Now()
}

// hasSpoken reports whether a member has reported after a moment what it has seen committed.
func (f *VoteFloor) hasSpoken(id raft.ServerID, since time.Time) bool {
	if f == nil {
		return true
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.spoke[MemberName(string(id))].After(since)
}

// MayLead returns nil if this server may stand for election, and lead; otherwise an error that
// explains why not.
func (f *VoteFloor) MayLead() error {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if missing := f.missing(); len(missing) > 0 {
		return fmt.Errorf("%w: %s", errUnproven, f.describe(missing))
	}
	if !f.proven {
		return fmt.Errorf("%w: %s", errUnproven, f.waits)
	}
	return nil
}

// describe explains what the log misses, and what the administrator can do.
func (f *VoteFloor) describe(missing []position.Claim) string {
	newest := missing[0]
	for _, c := range missing {
		if c.Position.After(newest.Position) {
			newest = c
		}
	}
	others := ""
	if n := len(missing) - 1; n > 0 {
		others = fmt.Sprintf(" and %d others", n)
	}
	end, _ := f.history.End()
	return fmt.Sprintf("changes up to %v were seen by %s%s, but this server's log ends at %v, as if its directory had been "+
		"restored from a backup; start the missing metadata server, or run mds-recover if it is permanently lost", newest.Position, newest.Who, others, end)
}

// vote reports whether the floor allows a vote for a candidate. If only the term prevents that, it
// returns the latest term that the others had heard of.
func (f *VoteFloor) vote(candidate Mark, term uint64) (ok bool, received uint64) {
	if f == nil {
		return true, 0
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.missing() {
		if !candidate.Reaches(MarkOf(c.Position)) {
			return false, 0
		}
	}
	if !f.proven && (!f.asked || !candidate.Reaches(f.reach)) {
		return false, 0
	}
	return term > f.term, f.term // in an earlier term this server may have voted, and have forgotten that
}

// Prove ends the wait.
func (f *VoteFloor) Prove(why string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.proven, f.waits = true, ""
	f.log.Info("metadata verified as complete", "reason", why)
	f.signal()
}

// Lack describes the committed entries that the log misses; empty if it misses none.
func (f *VoteFloor) Lack() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if missing := f.missing(); len(missing) > 0 {
		return f.describe(missing)
	}
	return ""
}

// Knows records the result of asking every server. It is complete until a leader commits more.
func (f *VoteFloor) Knows(reach Mark, term uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked, f.reach, f.term = true, reach, term
}

// WaitsFor records why the member is not proven yet, and logs each new reason.
func (f *VoteFloor) WaitsFor(what string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.waits != what {
		f.waits = what
		f.log.Warn("this metadata server is not voting yet", "reason", what)
	}
}

// MemberName is the name of a metadata server in its claims.
func MemberName(id string) string { return "metadata server " + id }

// Changed signals that the member was proven, or has heard of an entry that its log lacks.
func (f *VoteFloor) Changed() <-chan struct{} {
	if f == nil {
		return nil
	}
	return f.changed
}
