package target

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore/block"
	"pstorage/internal/claim"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// clusterClaims keeps claims in the metadata, where the front ends of all hosts find them. Metadata
// servers below level 14 keep none.
type clusterClaims struct{ volumes *Volumes }

// claimsOf returns nil for a catalog without a cluster.
func claimsOf(c block.Catalog) claim.Store {
	if v, ok := c.(*Volumes); ok && v != nil {
		return clusterClaims{v}
	}
	return nil
}

// Find implements claim.Store.
func (s clusterClaims) Find(ctx context.Context, c claim.Claim) (claim.Claim, error) {
	c.Owner = claim.NewOwner()
	reply, err := s.bind(ctx, c, true)
	switch {
	case err != nil:
		return claim.Claim{}, err
	case reply.GetUnchanged():
		c.Data, c.Owner = reply.GetRecorded(), reply.GetOwner()
		return c, nil
	case reply.GetRecorded() == "": // a leader of 0.5 has stored the claim instead
		return claim.Claim{}, s.Remove(c)
	}
	c.Data = reply.GetRecorded() // it does not return the owner, so this one takes over
	_, err = s.Add(ctx, c)
	return c, err
}

// Add implements claim.Store.
func (s clusterClaims) Add(ctx context.Context, c claim.Claim) (recorded string, err error) {
	reply, err := s.bind(ctx, c, false)
	return reply.GetRecorded(), err
}

func (s clusterClaims) bind(ctx context.Context, c claim.Claim, find bool) (*metapb.BindNbdClientReply, error) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	reply, err := s.volumes.meta.BindNbdClient(ctx, &metapb.NbdBinding{Export: c.Name, Client: c.Client, Volume: c.Data, Owner: c.Owner, Find: find})
	if status.Code(err) == codes.Unimplemented {
		return &metapb.BindNbdClientReply{Unchanged: true}, nil
	}
	return reply, explain(err)
}

// Remove implements claim.Store. After a failure, it keeps trying in the background, because the
// claim would block its client after the next rollback.
func (s clusterClaims) Remove(c claim.Claim) error {
	err := s.unbind(c)
	if err != nil {
		go func() {
			for retry.Sleep(s.volumes.ctx, time.Second) == nil && s.unbind(c) != nil {
			}
		}()
	}
	return err
}

func (s clusterClaims) unbind(c claim.Claim) error {
	ctx, cancel := context.WithTimeout(context.Background(), rpcTimeout)
	defer cancel()
	_, err := s.volumes.meta.UnbindNbdClient(ctx, &metapb.NbdBinding{Export: c.Name, Client: c.Client, Owner: c.Owner})
	if code := status.Code(err); code == codes.Unimplemented || code == codes.FailedPrecondition { // below level 14
		return nil
	}
	return explain(err)
}
