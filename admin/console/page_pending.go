package console

import (
	"context"

	"pstorage/admin/views"
)

type pendingData struct {
	listing[views.Pending]
	Problem string // why the list is missing
}

func (c *Console) pending(p *page) {
	var data pendingData
	data.Problem = p.ask(func(ctx context.Context) error {
		list, err := c.cluster.ListPending(ctx, "")
		data.listing = paged(p, list, pageRows, "page")
		return err
	})
	p.show("volumes", "pending", "Pending deletions", data)
}
