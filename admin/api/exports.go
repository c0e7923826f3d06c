package api

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/ploop/descriptor"
)

// Export makes a volume or a snapshot available over NBD.
type Export struct {
	Name     string    `json:"name"`
	Volume   string    `json:"volume"`
	Snapshot string    `json:"snapshot,omitempty"`
	ReadOnly bool      `json:"read_only"`
	Hosts    []string  `json:"hosts" doc:"The hosts that serve it. Empty means all."`
	Clients  []string  `json:"clients" doc:"The clients that can connect. Empty means all."`
	Address  string    `json:"address,omitempty" doc:"An address that fails over with the export."`
	Created  time.Time `json:"created,omitzero"`

	SnapshotUUID string `json:"snapshot_uuid,omitempty" doc:"Set if snapshot is a name, but no later snapshot of that name is served."`
}

func newExport(e views.NBDExport) Export {
	return Export{e.Name, e.Volume, e.Snapshot, e.ReadOnly, e.Hosts, e.Clients, e.Address, e.CreatedAt, e.SnapshotUUID}
}

func exportReply(e views.NBDExport) *tagged[Export] {
	return &tagged[Export]{contentTag(newExport(e)), newExport(e)}
}

// ExportPath names an export in a URL.
type ExportPath struct {
	Export string `path:"export" doc:"A name, with each slash encoded as %2F."`
}

// ExportSettings are the properties of an export that can change.
type ExportSettings struct {
	ReadOnly bool     `json:"read_only,omitempty"`
	Hosts    []string `json:"hosts,omitempty" doc:"The names or IDs of the hosts that serve it. The default is all."`
	Clients  []string `json:"clients,omitempty" doc:"Each is cert:NAME, an address, a prefix, or unix. The default is all."`
	Address  string   `json:"address,omitempty" doc:"IP[:PORT] that fails over with the export. It requires an admin token that is not confined."`
}

// CreateExportRequest describes a new export.
type CreateExportRequest struct {
	Source string `json:"source" doc:"A volume or a snapshot, by name or UUID."`
	Name   string `json:"name,omitempty" doc:"The default is the name of the source. For a confined token, it must be a name in its directory."`
	ExportSettings
}

// ReplaceExportRequest replaces all settings of an export.
type ReplaceExportRequest struct{ ExportSettings }

// exports returns the exports whose names and volumes are in the scope.
func (c *caller) exports(ctx context.Context) ([]views.NBDExport, error) {
	all, err := c.admin.NBDExports(ctx)
	return slices.DeleteFunc(all, func(e views.NBDExport) bool { return !c.scope.holds(e.Volume) || !c.scope.contains(e.Name) }), err
}

func (c *caller) export(ctx context.Context, name string) (views.NBDExport, error) {
	all, err := c.exports(ctx)
	if i := slices.IndexFunc(all, func(e views.NBDExport) bool { return e.Name == name }); i >= 0 {
		return all[i], nil
	}
	return views.NBDExport{}, cmp.Or[error](err, notFound("export", name))
}

// exportToChange returns an export, and the context in which to change or delete it.
func (c *caller) exportToChange(ctx context.Context, name string, condition Conditional) (context.Context, views.NBDExport, error) {
	e, err := c.export(ctx, name)
	if err != nil {
		return nil, e, err
	}
	if !condition.any() {
		ctx = admin.If(ctx, admin.Condition{Export: e.Name, Revision: e.Revision})
	}
	return ctx, e, cmp.Or(c.checkAddress(e.Address), condition.check(exportReply(e).ETag))
}

// checkAddress reserves exports with an address for administrators, since a host configures that
// address on its network.
func (c *caller) checkAddress(address string) error {
	if address == "" {
		return nil
	}
	return c.require(clusterAdmins, "an export with an address")
}

func (c *caller) listExports(ctx context.Context, in *struct{ Paging }) (*reply[Page[Export]], error) {
	all, err := c.exports(ctx)
	if err != nil {
		return nil, err
	}
	return pageOf(views.Map(all, newExport), in.Paging, func(e Export) string { return e.Name })
}

func (c *caller) getExport(ctx context.Context, in *struct{ ExportPath }) (*tagged[Export], error) {
	e, err := c.export(ctx, in.Export)
	return exportReply(e), err
}

// createExport succeeds if an equal export exists, which an interrupted attempt may have created.
func (c *caller) createExport(ctx context.Context, in *body[CreateExportRequest]) (*created[Export], error) {
	source, sourceName, err := c.source(ctx, in.Body.Source)
	if err != nil {
		return nil, err
	}
	name, err := c.scope.name(cmp.Or(in.Body.Name, sourceName))
	if err != nil {
		return nil, err
	}
	absent := admin.If(ctx, admin.Condition{Export: name}) // ExportNBD would replace the restrictions of another
	switch out, err := c.setExport(absent, name, source, in.Body.ExportSettings); {
	case err == nil:
		return out.at("exports", name), nil
	case admin.CodeOf(err) != admin.Changed:
		return nil, err
	}
	switch e, err := c.export(ctx, name); {
	case err == nil && e.Source() == source && in.Body.describe(e):
		return exportReply(e).at("exports", name), nil
	case err != nil && !isNotFound(err):
		return nil, err
	}
	return nil, problem(admin.Exists, "export %q already exists", name)
}

func (s ExportSettings) describe(e views.NBDExport) bool {
	return (s.ReadOnly || e.Snapshot != "") == e.ReadOnly && slices.Equal(s.Hosts, e.Hosts) && slices.Equal(s.Clients, e.Clients) &&
		(s.Address == e.Address || s.Address == hostOf(e.Address) && s.Address != "")
}

func (c *caller) replaceExport(ctx context.Context, in *struct {
	ExportPath
	Conditional
	Body ReplaceExportRequest
}) (*tagged[Export], error) {
	ctx, e, err := c.exportToChange(ctx, in.Export, in.Conditional)
	if err != nil {
		return nil, err
	}
	return c.setExport(ctx, e.Name, e.Source(), in.Body.ExportSettings)
}

func (c *caller) setExport(ctx context.Context, name, source string, s ExportSettings) (*tagged[Export], error) {
	if err := c.checkAddress(s.Address); err != nil {
		return nil, err
	}
	if c.scope.confined() && strings.Contains(source, "/"+descriptor.Name) { // its images can be anywhere
		return nil, problem(forbidden, "a confined token cannot export ploop disks")
	}
	e, err := c.admin.ExportNBD(ctx, source, admin.NBDExportOptions{Name: name, Address: s.Address, ReadOnly: s.ReadOnly, Hosts: s.Hosts, Clients: s.Clients})
	return exportReply(e), err
}

func (c *caller) deleteExport(ctx context.Context, in *struct {
	ExportPath
	Conditional
}) (*struct{}, error) {
	ctx, e, err := c.exportToChange(ctx, in.Export, in.Conditional)
	if err == nil {
		_, err = c.admin.UnexportNBD(ctx, e.Name)
	}
	return nil, err
}

// unblockClient also takes the name of a volume that has no export.
func (c *caller) unblockClient(ctx context.Context, in *struct {
	ExportPath
	Client string `path:"client" doc:"The address that the refusal shows. Its old guest must have ended."`
}) (*struct{}, error) {
	return nil, c.admin.UnblockNBDClient(ctx, in.Export, in.Client)
}
