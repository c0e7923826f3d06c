package admin

import (
	"context"
	"path"

	"google.golang.org/grpc/status"

	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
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

// warnOfAddedReplicas explains why a volume or directory has more replicas than it asks for.
func (c *Client) warnOfAddedReplicas(ctx context.Context, file *metapb.FileInfo) {
	scheme, _ := packpb.ParseEncoding(file.GetEffective().GetEncoding())
	requested, effective := file.GetOwn().GetReplicasNorm(), file.GetEffective().GetReplicasNorm()
	switch {
	case scheme.Parity == 0 || c.config.Notify == nil:
		return
	case requested == 0 && file.Path == "/":
		requested = fsm.DefaultReplicas
	case requested == 0:
		directory, _ := c.lookup(ctx, path.Dir(file.Path)) // the operation itself has succeeded
		requested = directory.GetEffective().GetReplicasNorm()
	}
	if requested != 0 && requested < effective {
		c.notify(Warning, "data that is not packed gets %d replicas instead of %d, so that encoding %v survives %s",
			effective, requested, scheme, english.Count(scheme.Parity, "failure"))
	}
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
