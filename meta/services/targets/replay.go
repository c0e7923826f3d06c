package targets

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/targetpb"
)

// The Replay functions build the reply to a call that was already executed. Like the first reply,
// it describes a target or an account in its present state.

// ReplayTarget describes the target that a request names.
func ReplayTarget(s *Service, req, _ any) (proto.Message, error) {
	return s.changedTarget(req.(interface{ GetName() string }).GetName())
}

// ReplayStop answers StopTarget.
func ReplayStop(s *Service, req, _ any) (proto.Message, error) {
	t, err := s.changedTarget(req.(*targetpb.StopTargetRequest).Name)
	return &targetpb.StopTargetReply{Target: t}, err
}

// ReplayAccount describes the account that a request names.
func ReplayAccount(s *Service, req, _ any) (proto.Message, error) {
	user := req.(*targetpb.AccountRequest).User
	list, err := s.accounts(user)
	if errors.Is(err, fsm.ErrUnknownAccount) { // deleted since
		return &targetpb.Account{User: user}, nil
	}
	if err != nil {
		return nil, err
	}
	return list[0], nil
}

// ReplayHostGroup describes the host group that a request names.
func ReplayHostGroup(s *Service, req, _ any) (proto.Message, error) {
	return s.changedHostGroup(req.(*targetpb.SetHostGroupRequest).Name)
}

// ReplayReservations returns the reservations as the command stored them.
func ReplayReservations(_ *Service, _, result any) (proto.Message, error) {
	return reservationsOut(result.(*fsmpb.Reservations)), nil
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
