package console

import (
	"context"
	"slices"

	"pstorage/admin/views"
)

type trashData struct {
	listing[views.TrashEntry]
	Problem string // why the list is missing
}

func (c *Console) trash(p *page) {
	var data trashData
	data.Problem = p.ask(func(ctx context.Context) error {
		list, err := c.cluster.ListTrash(ctx, "")
		slices.Reverse(list) // users look for what they have just deleted
		data.listing = paged(p, list, pageRows, "page")
		return err
	})
	p.show("volumes", "trash", "Trash", data)
}
