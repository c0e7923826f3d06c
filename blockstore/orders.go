package blockstore

import (
	"context"
	"slices"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	// ordersBackoff is the pause before the client asks for orders again.
	ordersBackoff = 100 * time.Millisecond
	// openingLimit is how long an order waits for its volume to be open, as the metadata servers
	// may have granted the lease just now.
	openingLimit = 2 * time.Second
)

// volumeOrder is what an order of the metadata servers asks for on one volume.
type volumeOrder struct {
	request    string
	file       uint64
	flatten    bool // flatten the volume, instead of holding it for a snapshot
	cancel     bool // stop flattening
	flushLater bool // the snapshot may be flushed after it is taken
}

// takeOrders keeps a stream open to the leading metadata server while the client has volumes, and
// carries out the orders that come.
func (c *Client) takeOrders(ctx context.Context) {
	for ctx.Err() == nil {
		_ = c.receiveOrders(ctx) // the next stream follows, whatever has ended this one
		_ = retry.Sleep(ctx, ordersBackoff)
	}
}

func (c *Client) receiveOrders(ctx context.Context) error {
	stream, err := c.meta.Orders(ctx, &metapb.OrdersRequest{Client: c.me})
	if err != nil {
		return err
	}
	for {
		o, err := stream.Recv()
		if err != nil {
			return err
		}
		c.dispatch(o)
	}
}

// dispatch carries out an order. Before a snapshot holds the first volume, the client prepares all
// of its volumes, which keeps the holds short.
func (c *Client) dispatch(o *metapb.Order) {
	for _, v := range c.open() {
		if slices.Contains(o.Release, v.file) {
			v.wanted.Tell()
			c.renewSoon() // the reply says whether the attachments have changed, or a front end wants to forward
		}
	}
	c.wg.Go(func() {
		if !o.Flatten {
			c.beginLayers(o.Files)
		}
		for _, file := range o.Files {
			c.startOrder(volumeOrder{string(o.Request), file, o.Flatten, o.Cancel, o.Late})
		}
	})
}

// startOrder carries out an order on one volume. It ignores an order that is being carried out, as
// orders are repeated with each new stream.
func (c *Client) startOrder(o volumeOrder) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.orders[o] {
		return
	}
	c.orders[o] = true
	c.wg.Go(func() {
		c.runOrder(o)
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.orders, o)
	})
}

func (c *Client) runOrder(o volumeOrder) {
	switch v := c.awaitVolume(o.file); {
	case v == nil:
	case o.flatten:
		v.flatten.handleOrder(o.cancel)
	default:
		v.holdForSnapshot([]byte(o.request), o.flushLater)
	}
}

func (c *Client) awaitVolume(file uint64) *Volume {
	for end := c.now() + int64(openingLimit); ; {
		for _, v := range c.open() {
			if v.file == file && !v.lease.lost.Load() && !v.opt.brief {
				return v
			}
		}
		if c.now() >= end || c.ctx.Err() != nil {
			return nil
		}
		retry.Wait(c.ctx.Done(), pollLinks)
	}
}
