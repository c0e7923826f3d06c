package target

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/target/nbd"
)

// clusterBindings keeps the bindings of NBD clients in the metadata, where the front ends of all
// hosts find them. Metadata servers that are not upgraded yet keep none.
type clusterBindings struct{ volumes *Volumes }

// bindings returns nil for a server without a cluster.
func (x *NBDExports) bindings() nbd.BindingStore {
	if x == nil {
		return nil
	}
	return clusterBindings{x.Volumes}
}

// Add implements nbd.BindingStore.
func (c clusterBindings) Add(ctx context.Context, b nbd.Binding) (recorded string, err error) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	reply, err := c.volumes.meta.BindNbdClient(ctx, bindingOut(b))
	if status.Code(err) == codes.Unimplemented {
		return "", nil
	}
	return reply.GetRecorded(), explain(err)
}

// Remove implements nbd.BindingStore. After a failure, it keeps trying in the background, because
// the record would block the address after the next rollback. The owner protects a later binding.
func (c clusterBindings) Remove(b nbd.Binding) error {
	err := c.unbind(b)
	if err != nil {
		go func() {
			for retry.Sleep(c.volumes.ctx, time.Second) == nil && c.unbind(b) != nil {
			}
		}()
	}
	return err
}

func (c clusterBindings) unbind(b nbd.Binding) error {
	ctx, cancel := context.WithTimeout(context.Background(), rpcTimeout)
	defer cancel()
	_, err := c.volumes.meta.UnbindNbdClient(ctx, bindingOut(b))
	if code := status.Code(err); code == codes.Unimplemented || code == codes.FailedPrecondition { // below level 14
		return nil
	}
	return explain(err)
}

func bindingOut(b nbd.Binding) *metapb.NbdBinding {
	return &metapb.NbdBinding{Export: b.Export, Client: b.Client, Volume: b.Volume, Owner: b.Owner}
}
