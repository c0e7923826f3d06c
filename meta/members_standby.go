package meta

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
)

// standby reports whether a server has asked not to become the second of only two voters.
func (m *membership) standby(id uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.reports[id]
	return h != nil && h.standby
}

// threeCanVote reports whether at least three servers have a vote or are ready for one.
func threeCanVote(peers []peer) bool {
	count := 0
	for _, p := range peers {
		if p.voter || p.ready() {
			count++
		}
	}
	return count >= 3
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
