package consensus

import (
	"errors"

	"github.com/hashicorp/raft"
)

// Raft keeps a follower's log when it installs a snapshot, even if the log has uncommitted entries
// of a former leader. If they reach the snapshot's index, the follower refuses the next entry, and
// receives the snapshot again without end. If they end before it, the server could send them to
// others as a leader.
//
// raft.MonotonicLogStore does not help: Raft then deletes acknowledged entries too, and still
// remembers the last one.

// supersede removes the entries that a durable snapshot has replaced, unless the log has the
// snapshot's last entry. For a received snapshot, it runs in Raft's main loop. If it is
// interrupted, the leader sends the snapshot again.
func (n *Node) supersede(cache *raft.LogCache, snapshot Mark) error {
	n.Transport.snapshot.Store(&snapshot)
	first, err := n.Store.FirstIndex()
	if err != nil || first == 0 || first > snapshot.Index {
		return err
	}
	var l raft.Log
	if err := n.Store.GetLog(snapshot.Index, &l); err == nil && l.Term == snapshot.Term {
		return nil
	} else if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	if err := n.Store.Rebase(snapshot.Index, snapshot.Term); err != nil {
		return err
	}
	return cache.DeleteRange(0, 0) // only empties the cache
}

// adjust prepares a leader's request for a log whose end may be uncommitted.
func (g *Transport) adjust(m *raft.AppendEntriesRequest) {
	// Raft would commit up to the end of its log.
	m.LeaderCommitIndex = min(m.LeaderCommitIndex, m.PrevLogEntry+uint64(len(m.Entries)))
	if at := g.snapshot.Load(); at != nil && *at == (Mark{m.PrevLogTerm, m.PrevLogEntry}) {
		m.PrevLogEntry, m.PrevLogTerm = 0, 0 // it matches, but Raft may remember the replaced entry's term
	}
}
