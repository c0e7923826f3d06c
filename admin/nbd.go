package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/namespace"
	"pstorage/target/nbd"
)

// NBDExportOptions describe an NBD export.
type NBDExportOptions struct {
	Name     string   // default: that of the volume or snapshot
	Address  string   // IP[:PORT] of its own, which fails over with it
	ReadOnly bool     // an export of a snapshot always is
	Hosts    []string // names or IDs of the hosts that serve it; none: all
	Clients  []string // cert:NAME, an address, a prefix, or unix; none: all
}

// ExportNBD exports a volume, or a snapshot as VOLUME@NAME, for later connections. It replaces an
// export that has the same name and source.
func (c *Client) ExportNBD(ctx context.Context, source string, o NBDExportOptions) (views.NBDExport, error) {
	e, err := c.nbdSource(ctx, source)
	if err != nil {
		return views.NBDExport{}, err
	}
	e.Name, e.Address = cmp.Or(o.Name, strings.Trim(source, "/")), o.Address
	e.ReadOnly, e.Hosts, e.Clients = o.ReadOnly || e.Snapshot != "", trimEach(o.Hosts), trimEach(o.Clients)
	made, err := callMeta(ctx, c, metapb.MetaClient.SetExport, &metapb.SetExportRequest{Export: e})
	if made.GetAddress() != "" && len(made.GetClients()) == 0 {
		c.notify(Warning, "any client that can reach %s can access %s; restrict the export to specific clients", made.GetAddress(), made.GetName())
	}
	warnOfExcludedGuest(ctx, c, made)
	warnOfHiddenVolume(ctx, c, made)
	return views.NewNBDExport(made), c.explainNBD("export "+e.Name, err)
}

// warnOfHiddenVolume warns if an export has taken the name of another volume. The export is nil
// after a failure.
func warnOfHiddenVolume(ctx context.Context, c *Client, e *metapb.Export) {
	if e == nil || "/"+e.Name == e.Path {
		return
	}
	if f, err := c.lookup(ctx, "/"+e.Name); err == nil && !f.GetDirectory() {
		c.notify(Warning, "the export hides the volume %s: NBD clients that connect or reconnect to that name now get %s",
			views.Printable(e.Name), views.Printable(e.Path[1:]))
	}
}

// trimEach removes the spaces that people type after commas, and empty entries.
func trimEach(list []string) (out []string) {
	for _, one := range list {
		if one = strings.TrimSpace(one); one != "" {
			out = append(out, one)
		}
	}
	return out
}

// nbdSource returns an export of a volume or a snapshot. A volume whose name contains an "@" takes
// precedence over a snapshot.
func (c *Client) nbdSource(ctx context.Context, name string) (*metapb.Export, error) {
	path, err := volumePath(name)
	if err != nil {
		return nil, err
	}
	if _, err = c.lookup(ctx, path); status.Code(err) != codes.NotFound || !strings.Contains(name, "@") {
		return &metapb.Export{Path: path}, c.Explain(name, err)
	}
	if disk, snapshot, _ := strings.Cut(name, "@"); namespace.IsDisk(disk) { // a ploop disk has its own snapshots
		id, err := descriptor.ParseGUID(snapshot)
		if err != nil {
			return nil, &Error{Invalid, err}
		}
		return &metapb.Export{Path: strings.TrimSuffix(path, "@"+snapshot), Snapshot: string(id)}, nil
	}
	s, err := c.Snapshot(ctx, name)
	if _, byUUID := fsm.ParseSnapshotID(name[strings.LastIndexByte(name, '@')+1:]); byUUID { // its name may be reused
		return &metapb.Export{Path: "/" + s.Volume, Snapshot: s.UUID}, err
	}
	return &metapb.Export{Path: "/" + s.Volume, Snapshot: strings.TrimPrefix(s.At(), s.Volume+"@")}, err
}

// explainNBD is Explain for requests about exports.
func (c *Client) explainNBD(what string, err error) error {
	switch status.Code(err) {
	case codes.AlreadyExists:
		return reword(err, Exists, "%s; remove that export first, or choose another export name", serverMessage(err))
	case codes.NotFound:
		return reword(err, NotFound, "%s", serverMessage(err))
	}
	return c.Explain(what, err)
}

// UnexportNBD removes an export; established connections continue. If only this export restricted
// its volume, exposed is that volume, which any client can use now.
func (c *Client) UnexportNBD(ctx context.Context, name string) (exposed string, err error) {
	before, err := callMeta(ctx, c, metapb.MetaClient.ListExports, &metapb.ListExportsRequest{KnowsMasks: true})
	if exposed = exposedVolume(before.GetExports(), name); err == nil {
		_, err = callMeta(ctx, c, metapb.MetaClient.DeleteExport, &metapb.DeleteExportRequest{Name: name})
	}
	for _, e := range before.GetExports() {
		if err == nil && exposed == "" && e.Name == name {
			warnOfExcludedGuest(ctx, c, e)
		}
	}
	return exposed, c.explainNBD("unexport "+name, err)
}

// exposedVolume returns the volume that only the named export restricts; empty: there is none.
// Exports of snapshots restrict nothing.
func exposedVolume(exports []*metapb.Export, name string) string {
	exports = slices.DeleteFunc(slices.Clone(exports), func(e *metapb.Export) bool { return e.GetSnapshot() != "" })
	i := slices.IndexFunc(exports, func(e *metapb.Export) bool { return e.GetName() == name })
	if i < 0 || slices.ContainsFunc(exports, func(e *metapb.Export) bool { return e.GetPath() == exports[i].GetPath() && e.GetName() != name }) {
		return ""
	}
	return exports[i].GetPath()[1:]
}

// NBDExports returns the registered NBD exports.
func (c *Client) NBDExports(ctx context.Context) ([]views.NBDExport, error) {
	reply, err := callMeta(ctx, c, metapb.MetaClient.ListExports, &metapb.ListExportsRequest{KnowsMasks: true})
	return views.NewNBDExports(reply.GetExports()), c.Explain("list exports", err)
}

// UnblockNBDClient is ClearClaims for an address whose claim under an export name is stale.
func (c *Client) UnblockNBDClient(ctx context.Context, name, client string) error {
	if address, err := netip.ParseAddr(client); err == nil {
		client = address.Unmap().WithZone("").String()
	} else if !strings.HasPrefix(client, nbd.LocalClientPrefix) {
		return &Error{Invalid, fmt.Errorf("invalid client %q; specify the address that the refusal shows", client)}
	}
	_, err := callMeta(ctx, c, metapb.MetaClient.UnblockNbdClient, &metapb.NbdBinding{Export: name, Client: client})
	return c.explainNBD("unblock "+name, err)
}
