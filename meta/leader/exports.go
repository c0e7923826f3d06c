package leader

import (
	"context"
	"net/netip"
	"strings"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// SetExport creates or changes an NBD export.
func (l *Leader) SetExport(ctx context.Context, in *metapb.SetExportRequest) (*metapb.Export, error) {
	e := in.GetExport()
	for _, c := range e.GetClients() {
		if !isClient(c) {
			return nil, Status(invalid(`client %.60q: must be "cert:NAME", an address, a range of addresses ("10.0.0.0/24"), or "unix"`, c))
		}
	}
	want := &fsmpb.Export{
		Name: e.GetName(), Path: e.GetPath(), Snapshot: e.GetSnapshot(), ReadOnly: e.GetReadOnly(), Hosts: e.GetHosts(), Clients: e.GetClients(),
		Created: unixNow(), Address: e.GetAddress(), ByTenant: byTenant(ctx),
	}
	_ = l.View(func(v *fsm.View) error { // an error recurs with the proposal
		want.SnapshotName = pinnedName(v, want)
		return nil
	})
	made, err := propose[*fsmpb.Export](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_SetExport{SetExport: &fsmpb.SetExport{Export: want}}})
	if err != nil {
		return nil, Status(err)
	}
	return describeExport(l, made), nil
}

// pinnedName returns the name of the snapshot that an export selects by UUID, if it is known.
func pinnedName(v *fsm.View, e *fsmpb.Export) string {
	id, pinned := fsm.ParseSnapshotID(e.Snapshot)
	if !pinned || e.SnapshotName != "" {
		return e.SnapshotName
	}
	s, _ := v.Snapshot(id) // it may be deleted
	return s.GetName()
}

// describeExport is exportOut for a change that was committed, which must not fail any more.
func describeExport(l *Leader, e *fsmpb.Export) *metapb.Export {
	name := e.SnapshotName
	_ = l.View(func(v *fsm.View) error { name = pinnedName(v, e); return nil })
	return exportOut(e, name)
}

// isClient tells whether a text names clients that an export can be limited to.
func isClient(c string) bool {
	if name, is := strings.CutPrefix(c, "cert:"); is {
		return name != ""
	}
	_, err := netip.ParsePrefix(c)
	if err != nil {
		_, err = netip.ParseAddr(c)
	}
	return err == nil || c == "unix"
}

// DeleteExport deletes an NBD export.
func (l *Leader) DeleteExport(ctx context.Context, in *metapb.DeleteExportRequest) (*metapb.DeleteExportReply, error) {
	c := &fsmpb.DeleteExport{Name: in.Name, ByTenant: byTenant(ctx)}
	_, err := l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_DeleteExport{DeleteExport: c}})
	if err != nil {
		return nil, Status(err)
	}
	return &metapb.DeleteExportReply{}, nil
}

// ListExports returns all NBD exports.
func (l *Leader) ListExports(_ context.Context, in *metapb.ListExportsRequest) (*metapb.ListExportsReply, error) {
	out := &metapb.ListExportsReply{}
	err := l.View(func(v *fsm.View) error {
		for _, e := range v.Exports() {
			out.Exports = append(out.Exports, exportOut(e, pinnedName(v, e)))
		}
		if in.GetMaskedDisks() {
			out.MaskedDisks = fsm.MaskedDisks(v)
		}
		return nil
	})
	return out, Status(err)
}

func exportOut(e *fsmpb.Export, snapshotName string) *metapb.Export {
	return &metapb.Export{Name: e.Name, Path: e.Path, Snapshot: e.Snapshot, SnapshotName: snapshotName, ReadOnly: e.ReadOnly,
		Hosts: e.Hosts, Clients: e.Clients, CreatedUnix: e.Created, Address: e.Address, Revision: fsm.ExportRevision(e)}
}
