package consensus

import (
	"slices"
	"strconv"

	"github.com/hashicorp/raft"
)

// ServerID returns the ID in Raft of the metadata server with a number.
func ServerID(member uint64) raft.ServerID { return raft.ServerID(strconv.FormatUint(member, 10)) }

// Voters counts the servers with a vote.
func (n *Node) Voters() (count int) {
	for _, s := range n.Servers() {
		if s.Suffrage == raft.Voter {
			count++
		}
	}
	return count
}

// Votes reports whether this server has a vote.
func (n *Node) Votes() bool {
	return slices.ContainsFunc(n.Servers(), func(s raft.Server) bool { return s.ID == n.ID && s.Suffrage == raft.Voter })
}

// Alone reports whether no other server could take over. It may be called at any time.
func (n *Node) Alone() bool { return !n.started.Load() || n.Voters() < 2 }

// Servers returns the servers of Raft's newest configuration.
func (n *Node) Servers() []raft.Server {
	f := n.raft.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	return f.Configuration().Servers
}

// SetServer adds a server to Raft's configuration, or changes its address. A server that has a vote
// keeps it.
func (n *Node) SetServer(id raft.ServerID, address string, votes bool) error {
	if votes {
		return n.raft.AddVoter(id, raft.ServerAddress(address), 0, applyTimeout).Error()
	}
	return n.raft.AddNonvoter(id, raft.ServerAddress(address), 0, applyTimeout).Error()
}

// Demote takes a server's vote. It still receives the log.
func (n *Node) Demote(id raft.ServerID) error { return n.raft.DemoteVoter(id, 0, applyTimeout).Error() }

// RemoveServer removes a server from Raft's configuration.
func (n *Node) RemoveServer(id raft.ServerID) error {
	return n.raft.RemoveServer(id, 0, applyTimeout).Error()
}
