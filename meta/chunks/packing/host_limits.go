package packing

import (
	"context"

	"pstorage/meta/internal/keyed"
	"pstorage/meta/packpb"
)

// A host runs at most so many orders at a time, however many disks it has. They share its
// processors and its network with the guests.
const (
	conversionsPerHost = 2
	rebuildsPerHost    = 8
)

// hostLimits queues the orders that encode or decode, by host.
type hostLimits struct{ conversions, rebuilds *keyed.Slots[string] }

func newHostLimits() hostLimits {
	return hostLimits{keyed.NewSlots[string](conversionsPerHost), keyed.NewSlots[string](rebuildsPerHost)}
}

// admit waits until a host may run an order. Restores and urgent rebuilds do not wait.
func (l hostLimits) admit(ctx context.Context, host string, o *packpb.Order) (release func(), err error) {
	switch {
	case o.GetWrite() != nil, o.GetUnpack() != nil:
		return l.conversions.Take(ctx, host)
	case o.GetRebuild() != nil && !o.GetRebuild().Urgent:
		return l.rebuilds.Take(ctx, host)
	}
	return func() {}, nil
}
