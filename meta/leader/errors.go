package leader

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"pstorage/meta/chunks/scrub"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/license"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots"
)

// Errors of this package.
var (
	// errHeld: another client has a live lease.
	errHeld = errors.New("in use by another client")
	// errTooFew: not enough chunk servers are up.
	errTooFew = errors.New("too few chunk servers are up")
	// errFull: enough are up, but too few have room.
	errFull = errors.New("the cluster is out of space")
	// errOld: a newer process of the same client has the lease.
	errOld = errors.New("a newer process of this client holds the lease")
	// errKnowsNoClones: the client is too old to read from a clone's parent, and would return zeros.
	errKnowsNoClones = errors.New("this client is too old to open clones; upgrade it to the version of the metadata servers")
	// errKnowsNoLengths: the client is too old to keep the rules for a file's length.
	errKnowsNoLengths = errors.New("this client is too old to open files created through a mount; upgrade it to the version of the metadata servers")
	// errInUse: another client has a live lease, and the caller does not want to wait.
	errInUse = errors.New("it is still in use")
	// errCutOff: a target runs that would not be served any more.
	errCutOff = errors.New("is outside these networks; add its network, or stop the target first")
	// ErrNotYet: the request has to wait for something that happens soon.
	ErrNotYet = errors.New("try again shortly")
	// ErrNoKey: without the cluster's key this server can neither seal nor open the secrets of
	// accounts.
	ErrNoKey = errors.New("this metadata server does not have the cluster key yet; start a metadata server that has it")
	// ErrDeposed: this server does not lead (any more). The request may have been carried out.
	ErrDeposed = errors.New("this metadata server is not the leader")
)

var statusCodes = []struct {
	err  error
	code codes.Code
}{
	{fsm.ErrNotFound, codes.NotFound},
	{fsm.ErrExists, codes.AlreadyExists},
	{fsm.ErrInvalid, codes.InvalidArgument},
	{fsm.ErrRestricted, codes.PermissionDenied},
	{fsm.ErrUnknownServer, codes.NotFound},
	{fsm.ErrUnknownExport, codes.NotFound},
	{fsm.ErrUnknownResource, codes.NotFound},
	{fsm.ErrDropped, codes.FailedPrecondition},
	{config.ErrUnknown, codes.InvalidArgument},
	{config.ErrValue, codes.InvalidArgument},
	{fsm.ErrUnknownMember, codes.NotFound},
	{fsm.ErrRemoved, codes.NotFound},
	{fsm.ErrLastMember, codes.FailedPrecondition},
	{fsm.ErrLevel, codes.FailedPrecondition},
	{fsm.ErrNewer, codes.FailedPrecondition},
	{fsm.ErrNotHolder, codes.FailedPrecondition},
	{fsm.ErrNotEmpty, codes.FailedPrecondition},
	{fsm.ErrIsFolder, codes.FailedPrecondition},
	{fsm.ErrNotFolder, codes.FailedPrecondition},
	{fsm.ErrTooLong, codes.InvalidArgument},
	{fsm.ErrNoAttribute, codes.NotFound},
	{fsm.ErrAttributesFull, codes.FailedPrecondition},
	{fsm.ErrStale, codes.FailedPrecondition},
	{fsm.ErrNotSmall, codes.FailedPrecondition},
	{errKnowsNoLengths, codes.FailedPrecondition},
	{errUnknownHost, codes.InvalidArgument},
	{errAttachedAgain, codes.FailedPrecondition},
	{errInUse, codes.FailedPrecondition},
	{errCutOff, codes.FailedPrecondition},
	{errOld, codes.FailedPrecondition},
	{errShort, codes.FailedPrecondition},
	{errKnowsNoClones, codes.FailedPrecondition},
	{errFull, codes.ResourceExhausted},
	{errHeld, codes.Unavailable},
	{errTooFew, codes.Unavailable},
	{fsm.ErrConflict, codes.Unavailable},
	{fsm.ErrUnknownTarget, codes.NotFound},
	{fsm.ErrUnknownLUN, codes.NotFound},
	{fsm.ErrUnknownAccount, codes.NotFound},
	{fsm.ErrUnknownNode, codes.NotFound},
	{fsm.ErrUnknownAPIToken, codes.NotFound},
	{fsm.ErrUnknownRepository, codes.NotFound},
	{fsm.ErrUnknownSchedule, codes.NotFound},
	{fsm.ErrUnknownTask, codes.NotFound},
	{fsm.ErrUnknownMirror, codes.NotFound},
	{fsm.ErrUnknownPeer, codes.NotFound},
	{fsm.ErrMirrored, codes.FailedPrecondition},
	{fsm.ErrClaimEnded, codes.FailedPrecondition},
	{fsm.ErrTooManyTasks, codes.FailedPrecondition},
	{fsm.ErrRevoked, codes.FailedPrecondition},
	{fsm.ErrToken, codes.FailedPrecondition},
	{fsm.ErrNoAuthority, codes.FailedPrecondition},
	{fsm.ErrInUse, codes.FailedPrecondition},
	{fsm.ErrUnknownSnapshot, codes.NotFound},
	{fsm.ErrPending, codes.FailedPrecondition},
	{fsm.ErrProtected, codes.FailedPrecondition},
	{fsm.ErrTooMany, codes.FailedPrecondition},
	{fsm.ErrCloned, codes.FailedPrecondition},
	{fsm.ErrDiverged, codes.FailedPrecondition},
	{fsm.ErrOldHolder, codes.FailedPrecondition},
	{fsm.ErrHasSnapshots, codes.FailedPrecondition},
	{fsm.ErrFlattening, codes.FailedPrecondition},
	{fsm.ErrNotFlattening, codes.FailedPrecondition},
	{fsm.ErrImporting, codes.FailedPrecondition},
	{fsm.ErrNotImporting, codes.FailedPrecondition},
	{fsm.ErrNoBase, codes.FailedPrecondition},
	{fsm.ErrUnclean, codes.FailedPrecondition},
	{license.ErrRefused, codes.FailedPrecondition},
	{license.ErrMalformed, codes.InvalidArgument},
	{fsm.ErrQuota, codes.FailedPrecondition},
	{fsm.ErrNotReconciled, codes.Unavailable},
	{snapshots.ErrBusy, codes.Unavailable},
	{snapshots.ErrChanged, codes.Unavailable},
	{snapshots.ErrGivenUp, codes.Aborted},
	{snapshots.ErrFlushing, codes.Aborted},
	{snapshots.ErrLost, codes.FailedPrecondition},
	{fsm.ErrRevision, codes.Aborted},
	{scrub.ErrLater, codes.Unavailable},
	{ErrNotYet, codes.Unavailable},
	{ErrNoKey, codes.Unavailable},
	{context.DeadlineExceeded, codes.DeadlineExceeded},
	{context.Canceled, codes.Canceled},
}

// retryAfter is how long a client is told to wait after an ErrNotYet.
const retryAfter = 50 * time.Millisecond

// Status turns an error into a gRPC error. Those with code UNAVAILABLE get a detail that tells the
// client that the leader has answered, and has done nothing.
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
	for _, c := range statusCodes {
		if errors.Is(err, c.err) {
			s := status.New(c.code, err.Error())
			if c.code == codes.Unavailable {
				if d, dErr := s.WithDetails(durationpb.New(retryAfter)); dErr == nil {
					s = d
				}
			}
			return s.Err()
		}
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
