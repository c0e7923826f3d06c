// Package review reports the volumes that are doubtful after mds-recover, and lets an administrator
// accept the result. The state machine stores the review (meta/fsm/review.go), and package recovery
// supplies its findings.
package review

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/internal/reason"
	"pstorage/internal/retry"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/rules"
)

// pollInterval is how often work that is held back checks for the acceptance.
const pollInterval = time.Second

// ErrUnknownServer refuses an acceptance while a chunk server shows that the result is incomplete.
var ErrUnknownServer = reason.New(codes.FailedPrecondition, "UNRECOVERED_SERVER", "the recovered metadata lacks this server; "+
	sessions.UnknownAdvice+", or stop the server to accept the result without its data")

// Leader is what the review needs of the leader.
type Leader interface {
	View(func(*fsm.View) error) error
	Verify(context.Context) error
	Verifying() bool
	Propose(context.Context, *fsmpb.Command) (any, error)
	Report(events.Event)
	Sessions() *sessions.Registry
	LeftOut() rules.Set
}

// Holds reports whether automatic deletions must wait (R13hold). If it cannot tell, they must.
func Holds(l interface {
	View(func(*fsm.View) error) error
	Verifying() bool
	LeftOut() rules.Set
}) bool {
	held := l.Verifying() // read first: the review begins before the verification ends
	if l.LeftOut().Has(rules.R13hold) {
		return held
	}
	err := l.View(func(v *fsm.View) error { held = held || fsm.ReviewOf(v).Pending(); return nil })
	return held || err != nil
}

// OnceAccepted calls run as soon as deletions are allowed, or the context has ended.
func OnceAccepted(ctx context.Context, l Leader, run func(context.Context)) {
	for Holds(l) && retry.Wait(ctx.Done(), pollInterval) {
	}
	run(ctx)
}

// Service implements metapb.ReviewsServer.
type Service struct {
	metapb.UnimplementedReviewsServer
	Leader Leader
	Status func(error) error // converts errors for gRPC
}

// view reads the state, once the chunk servers have reported.
func (s Service) view(ctx context.Context, read func(*fsm.View)) error {
	if err := s.Leader.Verify(ctx); err != nil {
		return err
	}
	if s.Leader.Verifying() {
		return fmt.Errorf("the recovered metadata is still being reconciled with the chunk servers (see pstorage stat); %w", reason.ErrLater)
	}
	return s.Leader.View(func(v *fsm.View) error { read(v); return nil })
}

// GetReview implements metapb.ReviewsServer.
func (s Service) GetReview(ctx context.Context, _ *metapb.GetReviewRequest) (*metapb.ReviewReply, error) {
	out := &metapb.ReviewReply{}
	return out, s.Status(s.view(ctx, func(v *fsm.View) {
		if out.Id = fsm.ReviewOf(v).ID(); out.Id != 0 {
			out.Volumes, out.More = doubtful(v, maxListed)
			out.OrphanedPacks, out.KeptPacks = v.Packs().Orphans()
		}
	}))
}

// AcceptReview implements metapb.ReviewsServer.
func (s Service) AcceptReview(ctx context.Context, in *metapb.AcceptReviewRequest) (*metapb.AcceptReviewReply, error) {
	accept, pending := &fsmpb.ChangeReview_Accept{Id: in.Id}, false
	err := s.view(ctx, func(v *fsm.View) {
		pending = fsm.ReviewOf(v).Pending()
		v.EachTrashed(0, func(file uint64, _ *fsmpb.Node) bool {
			accept.Trashed = append(accept.Trashed, file)
			return true
		})
	})
	if unknown := s.Leader.Sessions().Unknown(); err == nil && pending && len(unknown) > 0 {
		err = fmt.Errorf("chunk server %d on %s: %w", unknown[0].ID, unknown[0].Host, ErrUnknownServer)
	}
	if err == nil && pending {
		step := &fsmpb.ChangeReview{Step: &fsmpb.ChangeReview_Accept_{Accept: accept}}
		if _, err = s.Leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_ChangeReview{ChangeReview: step}}); err == nil {
			s.Leader.Report(events.Event{Code: "recovery-accepted", What: "an administrator has accepted the result of mds-recover"})
		}
	}
	return &metapb.AcceptReviewReply{}, s.Status(err)
}
