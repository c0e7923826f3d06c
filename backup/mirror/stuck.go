package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore/block"
	"pstorage/meta/mirrorpb"
)

// A point never changes, so a remedy at the primary site takes effect only with the next one. These
// functions abandon a point that cannot be sent, if its successor may succeed. The peer has not
// received all of the point in either case (R21abandon).

// afterRefusal handles the failure of an offer. A peer that refuses it has nothing of the point, so
// a new one wastes no transfer.
func (r *replication) afterRefusal(ctx context.Context, st *mirrorpb.Status, cause error) error {
	m := st.Mirror
	refusals := []codes.Code{codes.FailedPrecondition, codes.AlreadyExists, codes.InvalidArgument, codes.ResourceExhausted}
	outdated := predatesRequest(m) || st.Now-m.Unsent[0].Taken >= m.Settings.GetInterval()
	if slices.Contains(refusals, status.Code(cause)) && outdated && r.mayReplace(m) {
		return r.abandon(ctx, m)
	}
	return cause
}

// afterFailure handles the failed transfer of one of the members. Abandoning the point discards all
// that the peer has received of it, so that needs a sign of a remedy.
func (r *replication) afterFailure(ctx context.Context, st *mirrorpb.Status, members []*mirrorpb.Entry, failed int, cause error) error {
	interruptions := []codes.Code{codes.Unavailable, codes.Aborted, codes.Canceled, codes.DeadlineExceeded}
	if ctx.Err() != nil || slices.Contains(interruptions, status.Code(cause)) {
		return cause
	}
	current := map[uint64]bool{}
	for _, v := range st.Volumes {
		current[v.File] = true
	}
	superseded := func(e *mirrorpb.Entry) bool { return !current[e.Local.File] } // deleted, moved away or rolled back
	lost := errors.Is(cause, block.ErrLostData)
	remedied := superseded(members[failed]) || predatesRequest(st.Mirror) && (lost || slices.ContainsFunc(members, superseded))
	switch {
	case remedied && r.mayReplace(st.Mirror):
		return r.abandon(ctx, st.Mirror)
	case lost:
		return fmt.Errorf("%w; recover, overwrite or discard the lost blocks, and run mirror sync", cause)
	}
	return cause
}

// predatesRequest reports whether a user has asked for a transfer since the first unsent point.
func predatesRequest(m *mirrorpb.Mirror) bool { return m.Unsent[0].Revision <= m.Requested }

// mayReplace is false for a point of this run, and for the final point of a demoted site.
func (r *replication) mayReplace(m *mirrorpb.Mirror) bool {
	return !r.tookPoint && (m.Role == mirrorpb.Role_PRIMARY || len(m.Unsent) > 1)
}

// abandon drops the first unsent point, and lets the run take another one.
func (r *replication) abandon(ctx context.Context, m *mirrorpb.Mirror) error {
	r.tookPoint = false
	return r.step(ctx, m, &mirrorpb.Change{Step: &mirrorpb.Change_Abandon{Abandon: m.Unsent[0].Id}})
}
