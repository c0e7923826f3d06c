package meta

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
)

// replayer builds the reply to a call that was already executed, from its remembered result. It
// returns nil, nil for the requests of other services and for empty replies.
type replayer func(ctx context.Context, req, result any) (proto.Message, error)

// replay answers a repeated call.
func (l *leading) replay(ctx context.Context, method string, req, result any) (proto.Message, error) {
	for _, replay := range []replayer{l.Replay, l.members.replay, l.members.t.replayAPIToken, l.targets.Replay, l.ha.Replay} {
		if reply, err := replay(ctx, req, result); reply != nil || err != nil {
			return reply, leader.Status(err)
		}
	}
	reply, err := emptyReply(method)
	if recorded, ok := result.(*fsmpb.Reply); ok && err == nil {
		err = proto.Unmarshal(recorded.Message, reply)
	}
	return reply, leader.Status(err)
}

// emptyReply returns a new reply message for a gRPC method, "/package.Service/Method".
func emptyReply(method string) (proto.Message, error) {
	name := protoreflect.FullName(strings.ReplaceAll(strings.TrimPrefix(method, "/"), "/", "."))
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(name)
	if err != nil {
		return nil, fmt.Errorf("method %s: %w", method, err)
	}
	t, err := protoregistry.GlobalTypes.FindMessageByName(d.(protoreflect.MethodDescriptor).Output().FullName())
	if err != nil {
		return nil, fmt.Errorf("reply of %s: %w", method, err)
	}
	return t.New().Interface(), nil
}

// replay is the replayer for requests about metadata servers and machines.
func (m *membership) replay(ctx context.Context, req, _ any) (proto.Message, error) {
	switch in := req.(type) {
	case *metapb.RemoveMdsRequest:
		return &metapb.RemoveMdsReply{}, m.gone(ctx, in.Id)
	case *metapb.RevokeNodeRequest:
		servers, _ := m.storedOn(ctx, in.Id) // only advice: the machine is revoked
		return &metapb.RevokeNodeReply{Servers: servers}, nil
	}
	return nil, nil
}
