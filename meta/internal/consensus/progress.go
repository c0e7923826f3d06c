package consensus

import (
	"errors"
	"time"
)

// CurrentTerm returns the latest term that the node knows of.
func (n *Node) CurrentTerm() uint64 { return n.raft.CurrentTerm() }

// CommitIndex returns the last entry that the node knows to be committed.
func (n *Node) CommitIndex() uint64 { return n.raft.CommitIndex() }

// AppliedIndex returns the last entry that was passed to the state machine.
func (n *Node) AppliedIndex() uint64 { return n.raft.AppliedIndex() }

// LastContact returns when the node last heard from a leader, or the zero time.
func (n *Node) LastContact() time.Time {
	if at := n.Transport.lastHeartbeat.Load(); at != nil { // Raft's main loop may be busy
		return later(*at, n.raft.LastContact())
	}
	return n.raft.LastContact()
}

// Stats returns Raft's figures, for problem reports.
func (n *Node) Stats() map[string]string { return n.raft.Stats() }

// Snapshot takes a snapshot now.
func (n *Node) Snapshot() error { return n.raft.Snapshot().Error() }

// Compact takes a snapshot now. From then on, snapshots leave only the last entry in the log.
func (n *Node) Compact() error {
	config := n.raft.ReloadableConfig()
	config.TrailingLogs = 1
	return errors.Join(n.raft.ReloadConfig(config), n.Snapshot())
}
