package targets

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/targetpb"
)

// Replay builds the reply to a call that was already executed. Like the first reply, it describes a
// target or an account in its present state. It returns nil, nil for the requests of other services
// and for empty replies.
func (s *Service) Replay(_ context.Context, req, result any) (proto.Message, error) {
	switch in := req.(type) {
	case *targetpb.CreateTargetRequest, *targetpb.SetTargetRequest, *targetpb.RegisterTargetRequest,
		*targetpb.StartTargetRequest, *targetpb.AddLunRequest, *targetpb.GrowLunRequest, *targetpb.RemoveLunRequest:
		return s.changedTarget(in.(interface{ GetName() string }).GetName())
	case *targetpb.StopTargetRequest:
		t, err := s.changedTarget(in.Name)
		return &targetpb.StopTargetReply{Target: t}, err
	case *targetpb.AccountRequest:
		list, err := s.accounts(in.User)
		if errors.Is(err, fsm.ErrUnknownAccount) { // deleted since
			return &targetpb.Account{User: in.User}, nil
		}
		if err != nil {
			return nil, err
		}
		return list[0], nil
	case *targetpb.SaveReservationsRequest:
		return reservationsOut(result.(*fsmpb.Reservations)), nil
	}
	return nil, nil
}

// changedTarget describes a target, by its name alone if it has been deleted since the change.
func (s *Service) changedTarget(name string) (*targetpb.Target, error) {
	name, err := fsm.TargetName(name)
	if err != nil {
		return nil, err
	}
	t, err := s.one(name)
	if status.Code(err) == codes.NotFound {
		return &targetpb.Target{Name: name}, nil
	}
	return t, err
}
