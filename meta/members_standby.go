package meta

import (
	"slices"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// wantedVoters is the number of voters up to which standby servers are promoted.
const wantedVoters = 3

// standby reports whether a server has asked to get a vote only when the cluster needs it.
func (m *membership) standby(id uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.reports[id]
	return h != nil && h.standby
}

// needsStandby reports whether the cluster has fewer voters than wanted, and can get that many.
func needsStandby(peers []peer, wanted int) bool {
	voters, ready := 0, 0
	for _, p := range peers {
		if p.voter {
			voters++
		} else if p.ready() {
			ready++
		}
	}
	return voters < wanted && voters+ready >= wanted
}

// nonvoterAddresses returns the client addresses of the members that Raft lists without a vote.
func nonvoterAddresses(v *fsm.View, servers []raft.Server) (addresses []string) {
	for _, member := range v.MetadataServers() {
		if slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == raft.ServerID(member.Id) && s.Suffrage != raft.Voter }) {
			addresses = append(addresses, member.ClientAddress)
		}
	}
	return addresses
}

// votingConditions wraps a health.Source about metadata servers. The problems of a server without a
// vote do not endanger the quorum, so they are only warnings.
func (m *membership) votingConditions(source health.Source) health.Source {
	return func(v *fsm.View, add func(health.Condition)) {
		source(v, func(c health.Condition) {
			isNonvoter := func(s raft.Server) bool { return s.ID == raft.ServerID(c.Object) && s.Suffrage != raft.Voter }
			if slices.ContainsFunc(m.t.node.Servers(), isNonvoter) {
				c.Severity, c.What = health.Warning, c.What+". This server has no vote now"
			}
			add(c)
		})
	}
}

// checkMaxMembers refuses a server that the cluster does not need. A member at the same address
// does not count, because the request is then a repetition.
func (m *membership) checkMaxMembers(in *metapb.JoinMdsRequest) error {
	var others uint32
	err := m.t.View(func(v *fsm.View) error {
		for _, member := range v.MetadataServers() {
			if member.Address != in.Address {
				others++
			}
		}
		return nil
	})
	if err == nil && in.MaxMembers > 0 && others >= in.MaxMembers {
		return status.Errorf(codes.ResourceExhausted, "the cluster already has %d metadata servers", others)
	}
	return leader.Status(err)
}
