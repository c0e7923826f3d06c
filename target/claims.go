package target

import (
	"context"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/claim"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// clusterClaims keeps claims in the metadata, where the front ends of all hosts find them.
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
	if err != nil {
		return claim.Claim{}, err
	}
	c.Data, c.Owner = reply.GetRecorded(), reply.GetOwner()
	return c, nil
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
	return explain(err)
}
