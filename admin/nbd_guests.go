package admin

import (
	"context"
	"slices"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
)

// warnOfExcludedGuest follows the change of an export. It warns if the volume is open, and its
// exports may not admit a vhost-user-blk guest. Such a guest keeps working until it reconnects,
// which can be months later.
func warnOfExcludedGuest(ctx context.Context, c *Client, changed *metapb.Export) {
	if changed == nil || changed.Snapshot != "" {
		return
	}
	v, err := c.Volume(ctx, changed.Path)
	if err != nil || v.Holder == "" {
		return
	}
	exports, _ := c.NBDExports(ctx) // without the list, the warning stands
	if !slices.ContainsFunc(exports, func(e views.NBDExport) bool { return admitsGuest(e, v) }) {
		c.notify(Warning, "%s is in use; a vhost-user-blk guest needs a writable export to unix on its host, "+
			"or its disk fails when targetd next restarts", v.Name)
	}
}

func admitsGuest(e views.NBDExport, v views.Volume) bool {
	allows := func(list []string, name string) bool { return len(list) == 0 || slices.Contains(list, name) }
	return e.Volume == v.Name && e.Snapshot == "" && !e.ReadOnly && allows(e.Clients, "unix") && allows(e.Hosts, v.HolderHost)
}
