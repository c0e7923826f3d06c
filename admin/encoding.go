package admin

import (
	"google.golang.org/grpc/status"

	"pstorage/meta/packpb"
)

// WeakerError refuses an encoding that survives fewer failures than the volume's replicas do.
// The option AcceptWeaker overrides that.
type WeakerError struct{ Reason string }

func (e *WeakerError) Error() string {
	return e.Reason + "; choose more parity shards or fewer replicas, or confirm with set-attr --yes " +
		"(REST API: accept_weaker_encoding, Kubernetes: accept-weaker-encoding)"
}

func encodingCheck(acceptWeaker bool) packpb.Check {
	if acceptWeaker {
		return packpb.Check_FEASIBLE
	}
	return packpb.Check_SAFE
}

// asWeaker returns the error for such a refusal, and nil for any other.
func asWeaker(err error) error {
	for _, detail := range status.Convert(err).Details() {
		if _, is := detail.(*packpb.Weaker); is {
			return &Error{Invalid, &WeakerError{status.Convert(err).Message()}}
		}
	}
	return nil
}
