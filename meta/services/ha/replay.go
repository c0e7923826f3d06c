package ha

import (
	"google.golang.org/protobuf/proto"

	"pstorage/meta/hapb"
)

// The Replay functions build the reply to a call that was already executed. Like the first reply,
// it describes a node or a resource in its present state.

// ReplayJoin answers Join.
func ReplayJoin(s *Service, in *hapb.JoinRequest) (proto.Message, error) {
	return s.changedNode(in.HostId), nil
}

// ReplayDrain answers Drain.
func ReplayDrain(s *Service, in *hapb.DrainRequest) (proto.Message, error) {
	return s.changedNode(in.Node), nil
}

// ReplayResource answers SetResource.
func ReplayResource(s *Service, in *hapb.SetResourceRequest) (proto.Message, error) {
	return s.one(in.GetResource().GetName())
}

// changedNode describes a node by its identity or name, even if it has left since the change.
func (s *Service) changedNode(name string) *hapb.Node {
	if id, err := s.nodeNamed(name); err == nil {
		name = id
	}
	return s.nodeOut(name)
}
