package admin

import (
	"context"
	"fmt"
	"strings"

	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/meta/metapb"
)

// Acceptance accepts the result of mds-recover, after which the cluster deletes data again.
type Acceptance struct {
	Review views.Review
	id     uint64
	c      *Client
}

func callReviews[R, T any](ctx context.Context, c *Client, what string, method rpc[metapb.ReviewsClient, R, T], request R) (reply T, err error) {
	err = c.do(ctx, what, func(ctx context.Context, conn *Conn) (err error) {
		reply, err = method(metapb.NewReviewsClient(conn.Client), ctx, request)
		return err
	})
	return reply, err
}

// PlanAcceptance lists the volumes that are doubtful after mds-recover.
func PlanAcceptance(ctx context.Context, c *Client) (*Acceptance, error) {
	reply, err := callReviews(ctx, c, "read the result of the recovery", metapb.ReviewsClient.GetReview, &metapb.GetReviewRequest{})
	if err != nil {
		return nil, err
	}
	return &Acceptance{views.NewReview(reply), reply.Id, c}, nil
}

// Question asks for consent. It is empty if there is nothing to accept.
func (a *Acceptance) Question() string {
	r := a.Review
	if !r.Pending {
		return ""
	}
	var q strings.Builder
	count := english.Count(len(r.Volumes), "doubtful volume")
	if r.More {
		count = "more than " + count
	}
	fmt.Fprintf(&q, "Accept the recovered metadata with %s? ", count)
	q.WriteString("Data that it does not refer to will be deleted, so a recovery from a newer copy will no longer be possible. " +
		"Snapshot and backup retention, the trash and mirrors will resume.")
	if r.OrphanedPacks > 0 {
		fmt.Fprintf(&q, " The shards of %s of no known volume will be deleted.", english.Count(r.OrphanedPacks, "pack"))
	}
	return q.String()
}

// Do accepts the result. It fails if the metadata was recovered again after the plan.
func (a *Acceptance) Do(ctx context.Context) error {
	_, err := callReviews(ctx, a.c, "accept the recovery", metapb.ReviewsClient.AcceptReview, &metapb.AcceptReviewRequest{Id: a.id})
	return err
}
