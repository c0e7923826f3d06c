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
	"pstorage/meta/services/ha"
	"pstorage/meta/services/targets"
)

// repeated is a call that was already executed, with the remembered result of its command.
type repeated struct {
	method      string
	req, result any
}

// replayer builds the reply to a repeated call.
type replayer func(ctx context.Context, l *leading, c repeated) (proto.Message, error)

func byLeader(replay func(ctx context.Context, l *leader.Leader, req, result any) (proto.Message, error)) replayer {
	return func(ctx context.Context, l *leading, c repeated) (proto.Message, error) {
		return replay(ctx, l.Leader, c.req, c.result)
	}
}

func byTargets(replay func(s *targets.Service, req, result any) (proto.Message, error)) replayer {
	return func(_ context.Context, l *leading, c repeated) (proto.Message, error) {
		return replay(l.targets, c.req, c.result)
	}
}

func byHA[R any](replay func(*ha.Service, *R) (proto.Message, error)) replayer {
	return func(_ context.Context, l *leading, c repeated) (proto.Message, error) {
		return replay(l.ha, c.req.(*R))
	}
}

// noReplay is for the calls without a request ID.
func noReplay(_ context.Context, _ *leading, c repeated) (proto.Message, error) {
	return nil, fmt.Errorf("%s has no request ID, and cannot be replayed", c.method)
}

// emptyReply is for the calls whose reply has no fields.
func emptyReply(_ context.Context, _ *leading, c repeated) (proto.Message, error) {
	return newReply(c.method)
}

// storedReply is for the calls that converge.
func storedReply(_ context.Context, _ *leading, c repeated) (proto.Message, error) {
	reply, err := newReply(c.method)
	if err != nil {
		return nil, err
	}
	return reply, proto.Unmarshal(c.result.(*fsmpb.Reply).Message, reply)
}

// newReply returns a new reply message for a gRPC method, "/package.Service/Method".
func newReply(method string) (proto.Message, error) {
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

func replayRemoveMds(ctx context.Context, l *leading, c repeated) (proto.Message, error) {
	return &metapb.RemoveMdsReply{}, l.members.gone(ctx, c.req.(*metapb.RemoveMdsRequest).Id)
}

func replayRevokeNode(ctx context.Context, l *leading, c repeated) (proto.Message, error) {
	servers, _ := l.members.storedOn(ctx, c.req.(*metapb.RevokeNodeRequest).Id) // only advice: the machine is revoked
	return &metapb.RevokeNodeReply{Servers: servers}, nil
}
