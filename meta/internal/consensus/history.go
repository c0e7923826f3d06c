package consensus

import (
	"errors"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/position"
	"pstorage/meta/raft/raftstore"
)

// History finds positions in this server's own log.
type History struct {
	store   *raftstore.Store
	machine *fsm.Machine
	raft    *raft.Raft

	once    sync.Once
	pending uint64 // recoveries in the log that the state machine may not have applied yet

	last atomic.Pointer[position.Position] // the last committed position when it was last asked for
}

// generation is how often the cluster was recovered, as far as this server knows. Without a leader
// the state machine has only the newest snapshot, so the log counts as well.
func (h *History) generation() (n uint64, err error) {
	var applied uint64
	err = h.machine.View(func(v *fsm.View) error { n, applied = v.Recoveries(), v.Applied(); return nil })
	if err != nil {
		return 0, err
	}
	h.once.Do(func() { h.pending, err = recoveriesAfter(h.store, applied); h.pending += n })
	return max(n, h.pending), err
}

func recoveriesAfter(store *raftstore.Store, applied uint64) (n uint64, err error) {
	first, err := store.FirstIndex()
	if err != nil {
		return 0, err
	}
	last, err := store.LastIndex()
	if err != nil {
		return 0, err
	}
	for i := max(first, applied+1); i <= last && i > 0; i++ {
		var l raft.Log
		if err := store.GetLog(i, &l); errors.Is(err, raft.ErrLogNotFound) {
			continue
		} else if err != nil {
			return 0, err
		}
		var c fsmpb.Command
		if l.Type == raft.LogCommand && proto.Unmarshal(l.Data, &c) == nil && c.GetRecovered() != nil {
			n++
		}
	}
	return n, nil
}

// At returns the position of an entry.
func (h *History) At(index uint64) (position.Position, error) {
	generation, err := h.generation()
	if err != nil || index == 0 {
		return position.Position{}, err
	}
	t, place, err := h.store.TermAt(index)
	if place == raftstore.Beyond { // a snapshot from a leader has it, and no entry has followed
		t = raftstore.Term{Number: h.snapshotTerm()}
	}
	return position.Position{Generation: generation, Term: t.Number, Began: t.Began, Index: index}, err
}

// snapshotTerm returns the term of the last entry in Raft's newest snapshot.
func (h *History) snapshotTerm() uint64 {
	term, _ := strconv.ParseUint(h.raft.Stats()["last_snapshot_term"], 10, 64)
	return term
}

// End returns the position of the last entry.
func (h *History) End() (position.Position, error) { return h.At(h.raft.LastIndex()) }

// Committed returns the position of the last entry that this server knows to be committed.
func (h *History) Committed() (position.Position, error) {
	index := h.raft.CommitIndex()
	if p := h.last.Load(); p != nil && p.Index == index {
		return *p, nil
	}
	p, err := h.At(index)
	if err == nil {
		h.last.Store(&p)
	}
	return p, err
}

// holds reports whether the log has, or had before it was compacted, the entry at a position that
// another server has seen committed. It compares terms too: a log that misses the entry may have
// others at the same index. What the log cannot tell any more does not count against it.
func (h *History) holds(p position.Position) (bool, error) {
	generation, err := h.generation()
	if err != nil || p.Generation != generation || p.Index == 0 {
		return p.Generation < generation || p.Index == 0, err
	}
	t, place, err := h.store.TermAt(p.Index)
	switch {
	case err != nil:
		return false, err
	case place == raftstore.Beyond:
		return p.Index <= h.raft.LastIndex() && p.Term <= h.snapshotTerm(), nil
	case place == raftstore.Before:
		return p.Term <= t.Number, nil
	}
	return p.Term == t.Number && (p.Began == 0 || t.Began == 0 || p.Began == t.Began), nil
}

// ToMessage puts a position into a message.
func ToMessage(p position.Position) *metapb.Position {
	return &metapb.Position{Generation: p.Generation, Term: p.Term, Began: p.Began, Index: p.Index}
}

// FromMessage returns the position in a message.
func FromMessage(p *metapb.Position) position.Position {
	return position.Position{Generation: p.GetGeneration(), Term: p.GetTerm(), Began: p.GetBegan(), Index: p.GetIndex()}
}
