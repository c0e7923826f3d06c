package meta

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/services/hosts"
	"pstorage/meta/trust/transport"
)

// maxPassword is the length of the longest cluster password, in bytes.
const maxPassword = 1024

// hostsService adds the cluster password to the calls about hosts.
type hostsService struct {
	*hosts.Service
	term *term
}

// SetPassword is refused on a plain connection, which would disclose the password.
func (s hostsService) SetPassword(ctx context.Context, in *metapb.SetPasswordRequest) (*metapb.SetPasswordReply, error) {
	if _, proven := transport.PeerOf(ctx); !proven {
		return nil, status.Error(codes.FailedPrecondition, "only a host that has joined the cluster can change its password; run auth-node first")
	}
	if len(in.Password) > maxPassword {
		return nil, status.Errorf(codes.InvalidArgument, "the password must not exceed %d bytes", maxPassword)
	}
	c, err := hashPassword(in.Password)
	if err == nil {
		_, err = s.term.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetPassword{SetPassword: c}})
	}
	return &metapb.SetPasswordReply{}, leader.Status(err)
}

func setMaintenanceEvent(_ *Server, in *metapb.SetMaintenanceRequest) events.Event {
	if !in.DryRun {
		return event("host-changed", "maintenance was "+either(in.On, either(in.Force, "forcibly started", "started"), "ended"))
	}
	return events.Event{}
}

func removeHostEvent(_ *Server, in *metapb.RemoveHostRequest) events.Event {
	if !in.DryRun {
		return event("host-changed", "the removal was "+either(in.Cancel, "canceled", either(in.Force, "forcibly started", "started")))
	}
	return events.Event{}
}

func setPasswordEvent(_ *Server, in *metapb.SetPasswordRequest) events.Event {
	return event("protection-changed", "the cluster password was "+either(in.Password == "", "removed", "changed"))
}
