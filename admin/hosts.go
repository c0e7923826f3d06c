package admin

import (
	"context"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

// Hosts returns the hosts that run chunk servers or a front end, or that take part in high
// availability.
func (c *Client) Hosts(ctx context.Context) ([]*views.Host, error) {
	status, err := c.Status(ctx, 0)
	if err != nil {
		return nil, err
	}
	ha, err := c.HAStatus(ctx, HANodeRef{})
	if err != nil {
		return nil, err
	}
	targets, err := c.Targets(ctx)
	if err != nil {
		return nil, err
	}
	var daemons *metapb.ListDaemonsReply
	err = c.Call(ctx, func(ctx context.Context, conn *Conn) (err error) {
		daemons, err = metapb.NewDaemonsClient(conn.Client).ListDaemons(ctx, &metapb.ListDaemonsRequest{})
		return c.Explain("list the daemons", err)
	})
	if err != nil {
		return nil, err
	}
	return views.NewHosts(&status, ha, targets, views.FrontEndHosts(daemons.GetDaemons())), nil
}
