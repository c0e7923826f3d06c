package admin

import (
	"google.golang.org/grpc/status"

	"pstorage/meta/packpb"
)

// WeakerError refuses an encoding that survives fewer failures than the volume's replicas do.
// AttributeOptions.AcceptWeaker overrides that.
type WeakerError struct{ Reason string }

func (e *WeakerError) Error() string {
	return e.Reason + "; confirm that with set-attr, or set fewer replicas along with it"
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
