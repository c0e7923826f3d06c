package admin

import (
	"cmp"
	"context"
	"slices"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
	"pstorage/target"
)

// warnOfExcludedGuest follows the change of an export. It warns of each host that has the volume
// open, and whose vhost-user-blk guests the exports may not admit. Such a guest keeps working until
// its hypervisor ends, which can be months later.
func warnOfExcludedGuest(ctx context.Context, c *Client, changed *metapb.Export) {
	if changed == nil || changed.Snapshot != "" {
		return
	}
	v, err := c.Volume(ctx, changed.Path)
	if err != nil || v.Holder == "" {
		return
	}
	list, listErr := callMeta(ctx, c, metapb.MetaClient.ListExports, &metapb.ListExportsRequest{KnowsMasks: true})
	resolve := hostResolver(ctx, c)
	for _, user := range hostsUsing(ctx, c, v) {
		isUser := func(host string) bool { return resolve(host) == resolve(cmp.Or(user.HostID, user.Host)) }
		readOnly, err := target.GuestAccess(list.GetExports(), v.Name, func(e *metapb.Export) bool {
			return len(e.Hosts) == 0 || slices.ContainsFunc(e.Hosts, isUser)
		})
		if listErr != nil || err != nil || readOnly && !user.ReadOnly {
			c.notify(Warning, "%s is in use on %s; a vhost-user-blk guest needs a writable export to unix on its host, "+
				"or it loses access when QEMU next starts. An NBD client that no export admits loses access when it next "+
				"reconnects, as after a restart of targetd", v.Name, user.Host)
		}
	}
}

// hostsUsing returns the holder of an open volume, and the attached hosts that forward to it.
func hostsUsing(ctx context.Context, c *Client, v views.Volume) []views.Attachment {
	hosts, _ := c.Attachments(ctx, v.Name, "") // the holder is known without them
	if !slices.ContainsFunc(hosts, func(a views.Attachment) bool { return a.Use == "holder" }) {
		hosts = append(hosts, views.Attachment{Host: v.User()})
	}
	return slices.DeleteFunc(hosts, func(a views.Attachment) bool { return a.Use == "idle" })
}

// hostResolver returns a function that maps all names and IDs of a host to the same ID.
func hostResolver(ctx context.Context, c *Client) func(string) string {
	ids := map[string]string{}
	return func(host string) string {
		if _, known := ids[host]; !known {
			ids[host] = host // if the cluster cannot resolve it
			reply, err := callHosts(ctx, c, "host "+host, metapb.HostsClient.ListHosts, &metapb.ListHostsRequest{Host: host})
			if err == nil && len(reply.Hosts) == 1 {
				ids[host] = reply.Hosts[0].Id
			}
		}
		return ids[host]
	}
}
