package ha

import (
	"context"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/hapb"
)

// Replay builds the reply to a call that was already executed. Like the first reply, it describes a
// node or a resource in its present state. It returns nil, nil for the requests of other services
// and for empty replies.
func (s *Service) Replay(_ context.Context, req, _ any) (proto.Message, error) {
	switch in := req.(type) {
	case *hapb.JoinRequest:
		return s.changedNode(in.HostId), nil
	case *hapb.DrainRequest:
		return s.changedNode(in.Node), nil
	case *hapb.SetResourceRequest:
		return s.one(in.GetResource().GetName())
	}
	return nil, nil
}

// changedNode describes a node by its identity or name, even if it has left since the change.
func (s *Service) changedNode(name string) *hapb.Node {
	if id, err := s.nodeNamed(name); err == nil {
		name = id
	}
	return s.nodeOut(name)
}
