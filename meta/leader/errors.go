package leader

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"pstorage/internal/reason"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots"
)

// Errors of this package.
var (
	// errHeld: another client has a live lease.
	errHeld = reason.New(codes.Unavailable, "HELD", "in use by another client")
	// errTooFew: not enough chunk servers are up.
	errTooFew = reason.New(codes.Unavailable, "TOO_FEW_SERVERS", "too few chunk servers are up")
	// errFull: enough are up, but too few have room.
	errFull = reason.New(codes.ResourceExhausted, "CLUSTER_FULL", "the cluster is out of space")
	// errOld: a newer process of the same client has the lease.
	errOld = reason.New(codes.FailedPrecondition, "OLD_PROCESS", "a newer process of this client holds the lease")
	// errInUse: another client has a live lease, and the caller does not want to wait.
	errInUse = fmt.Errorf("it is still %w", fsm.ErrInUse)
	// errCutOff: a target runs that would not be served any more.
	errCutOff = reason.New(codes.FailedPrecondition, "CUT_OFF", "is outside these networks; add its network, or stop the target first")
	// ErrNotYet: the request has to wait for something that happens soon.
	ErrNotYet = reason.New(codes.Unavailable, "NOT_YET", "try again shortly")
	// ErrNoKey: without the cluster's key this server can neither seal nor open the secrets of
	// accounts.
	ErrNoKey = reason.New(codes.Unavailable, "NO_KEY", "this metadata server does not have the cluster key yet; start a metadata server that has it")
	// ErrDeposed: this server does not lead (any more). The request may have been carried out.
	ErrDeposed = errors.New("this metadata server is not the leader")
)

// retryAfter is how long a client is told to wait after an ErrNotYet.
const retryAfter = 50 * time.Millisecond

// Status turns an error into a gRPC error that carries its reasons. With the code UNAVAILABLE, any
// detail tells the client that the leader has answered, and has done nothing.
func Status(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	if errors.Is(err, fsm.ErrTooDeep) {
		return detailed(codes.FailedPrecondition, err, &metapb.TooDeep{})
	}
	if errors.Is(err, fsm.ErrPrecondition) {
		return detailed(codes.FailedPrecondition, err, &metapb.PreconditionFailed{})
	}
	if t, is := errors.AsType[*fsm.TenantError](err); is {
		return detailed(codes.FailedPrecondition, err, &metapb.TenantRefusal{Reason: t.Reason, Message: t.Message})
	}
	if q, is := errors.AsType[*fsm.QuotaError](err); is {
		return detailed(codes.FailedPrecondition, err, &metapb.QuotaExceeded{Path: q.Path, Limit: q.Limit, Used: q.Used, More: q.More})
	}
	switch s := reason.Status(err); {
	case s.Code() == codes.Unavailable:
		return detailed(codes.Unavailable, err, durationpb.New(retryAfter))
	case s != nil:
		return s.Err()
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled) && !errors.Is(err, ErrDeposed):
		return status.FromContextError(err).Err()
	}
	// After ErrBroken, as after ErrDeposed, the other servers may have applied the change.
	if errors.Is(err, ErrDeposed) || errors.Is(err, fsm.ErrBroken) || errors.Is(err, fsm.ErrTerm) || errors.Is(err, snapshots.ErrEnded) {
		return status.Error(codes.Unavailable, err.Error())
	}
	return status.Error(codes.Internal, err.Error())
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), fsm.ErrInvalid)
}
