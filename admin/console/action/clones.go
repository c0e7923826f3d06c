package action

import (
	"context"
	"slices"

	"pstorage/admin"
)

var cloneFields = slices.Concat([]Field{{Name: "name", Label: "Clone name"},
	{Name: "size", Label: "Size", Flag: "--size", Example: "20G", Optional: true, Hint: "A clone can be larger than its source. Leave empty for the same size."},
	labelsField}, placement)

var cloneActions = []*Action{
	{ID: "clone", run: clone, Title: "Clone {snapshot}", Button: "Clone",
		Words: words("clone"), Next: "/volume?name={name}", Fields: append([]Field{snapshot}, cloneFields...),
		About: "A clone is a writable volume based on the snapshot. It is created instantly and uses space only for new writes."},
	{ID: "clone-volume", run: clone, Title: "Clone {volume}", Button: "Clone",
		Words: words("clone"), Next: "/volume?name={name}", Fields: append([]Field{volume}, cloneFields...),
		About: "The clone starts with the volume's current data and uses space only for new writes. If the volume is in use, writes pause briefly."},
}

func clone(ctx context.Context, t *task) (err error) {
	options := admin.CloneOptions{Attributes: t.attributes()}
	if options.Labels, err = t.labels(); err != nil {
		return err
	}
	if t.text("size") != "" {
		if options.Size, err = t.size(); err != nil {
			return err
		}
	}
	_, err = t.admin.CreateClones(ctx, t.subject(), []string{t.text("name")}, options)
	return t.result(err, "created %s, a clone of %s", t.text("name"), t.subject())
}
