package meta

import (
	"encoding/json"
	"fmt"

	"pstorage/meta/fsm"
)

// Running is the state of a metadata server that runs, for those who look for a fault. It has no
// files, as these may hold data of users.
type Running struct {
	State
	Files    *struct{}         `json:"files,omitempty"` // hides those of State
	Leads    bool              `json:"leads"`
	Leader   string            `json:"leader"` // address; empty: none is known
	Progress map[string]string `json:"raft"`   // figures of Raft; hides those of State
}

// Describe returns the server's state, whether it leads or not.
func (s *Server) Describe() (*Running, error) {
	id := s.identity
	out := &Running{Leads: s.Leading(), Leader: s.leaderAddress(), Progress: s.node.Stats(),
		Server:  StateServer{id.Node, id.Cluster, fmt.Sprintf("%x", id.ClusterID[:]), id.Address, false},
		Members: []json.RawMessage{}, Servers: []json.RawMessage{}}
	if err := s.prover.MayLead(); err != nil {
		out.Problem = err.Error()
	}
	err := s.node.Machine.View(func(v *fsm.View) error {
		out.readServers(v)
		return nil
	})
	return out, err
}

// ID returns the server's number among the cluster's metadata servers.
func (s *Server) ID() uint64 { return s.identity.Node }
