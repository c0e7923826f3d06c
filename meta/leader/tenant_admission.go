package leader

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/requestid"
)

// TenantCheckOf reports whether a tenant's request needs AdmitTenant, and whether no other
// exclusive request of that tenant may run between the check and the change.
func TenantCheckOf(req any) (checked, exclusive bool) {
	switch in := req.(type) {
	case *metapb.CreateRequest, *metapb.CloneRequest, *metapb.ResizeRequest, *metapb.RenameRequest, *metapb.SnapshotRequest,
		*metapb.ProtectSnapshotRequest, *metapb.SwitchSnapshotRequest, *metapb.SetScheduleRequest, *metapb.SetExportRequest,
		*metapb.StartTaskRequest, *metapb.RestoreTrashRequest:
		return true, true
	case *metapb.RemoveRequest:
		return true, in.KeepSnapshots
	case *metapb.SetAttributesRequest:
		return true, false
	}
	return false, false
}

// AdmitTenant returns an fsm.TenantError if a request of the tenant at a path would exceed a limit,
// or escape a restriction that the administrator has set. It leaves all other errors to the
// request's handler.
func (l *Leader) AdmitTenant(tenant string, req any) error {
	err := l.View(func(v *fsm.View) error {
		if err := checkRestrictions(v, req); err != nil {
			return err
		}
		if err := cmp.Or(v.CheckTenantLimits(tenant, costOf(v, req)), l.tenantDiscards.check(v, tenant, req)); err != nil {
			return err
		}
		l.tenantDiscards.note(v, req)
		return nil
	})
	if t, is := errors.AsType[*fsm.TenantError](err); is && t.Reason == metapb.TenantRefusal_LIMIT {
		l.tenantRefusals.note(tenant, t.Message)
	}
	return err
}

// costOf returns what a request adds to a tenant's usage. A repeated request adds nothing.
func costOf(v *fsm.View, req any) (more fsm.Amounts) {
	switch in := req.(type) {
	case *metapb.CreateRequest:
		if _, err := v.Lookup(in.Path); err != nil {
			more[fsm.TenantVolumes] = 1
		}
	case *metapb.CloneRequest:
		return costOfClone(v, in)
	case *metapb.SnapshotRequest:
		for i, id := range in.Ids[:min(len(in.Ids), len(in.Paths))] {
			more.Add(v.CostOfSnapshot(in.Paths[i], id))
		}
	case *metapb.ResizeRequest:
		if f, err := v.Lookup(in.Path); err == nil {
			return v.CostOfChange(f, in.Size, f.Node.Schedule, nil)
		}
	case *metapb.SetScheduleRequest:
		if f, err := v.Lookup(in.Path); err == nil {
			return v.CostOfChange(f, f.Node.Size, scheduleIn(in.Schedule), nil)
		}
	case *metapb.ProtectSnapshotRequest:
		if _, f := snapshotAndVolume(v, in.Id); f != nil && in.Protected {
			return v.CostOfChange(f, f.Node.Size, f.Node.Schedule, in.Id)
		}
	case *metapb.SwitchSnapshotRequest:
		if s, f := snapshotAndVolume(v, in.Id); f != nil {
			return v.CostOfChange(f, s.Size, f.Node.Schedule, in.Id)
		}
	case *metapb.RestoreTrashRequest:
		if !in.InPlace {
			more, _ = v.CostOfRestore(in.Id, in.Path) // checkRestrictions reports the error
		}
	case *metapb.SetExportRequest:
		return v.CostOfExport(in.GetExport().GetName())
	case *metapb.StartTaskRequest:
		return v.CostOfTask(in.Path)
	}
	return more
}

func costOfClone(v *fsm.View, in *metapb.CloneRequest) fsm.Amounts {
	if _, err := v.ByUUID(in.Uuid); err == nil {
		return fsm.Amounts{}
	}
	more := fsm.Amounts{fsm.TenantVolumes: 1}
	switch s, f := sourceOf(v, in); {
	case f == nil:
	case s != nil:
		more.Add(v.CostOfChange(f, f.Node.Size, f.Node.Schedule, s.Id))
	default: // it may share a hidden snapshot instead, but that is not certain yet
		more.Add(v.CostOfSnapshot(f.Path, v.PendingClone(f.ID, &fsmpb.Creation{Uuid: in.Uuid})))
	}
	return more
}

// sourceOf returns the volume that a request clones, and the snapshot if it names one. The volume
// is nil if the source does not exist.
func sourceOf(v *fsm.View, in *metapb.CloneRequest) (*fsmpb.Snapshot, *fsm.File) {
	if in.Snapshot == "" {
		f, _ := v.Lookup(in.Path)
		return nil, f
	}
	s, err := snapshotToClone(v, in)
	if err != nil {
		return nil, nil
	}
	return s, volumeOfSnapshot(v, s)
}

// snapshotAndVolume returns nil for both if the snapshot does not exist.
func snapshotAndVolume(v *fsm.View, id []byte) (*fsmpb.Snapshot, *fsm.File) {
	s, err := v.Snapshot(id)
	if err != nil {
		return nil, nil
	}
	return s, volumeOfSnapshot(v, s)
}

func volumeOfSnapshot(v *fsm.View, s *fsmpb.Snapshot) *fsm.File {
	id := s.File
	if current := v.Node(id).GetReplacedBy(); current != 0 {
		id = current
	}
	f, _ := v.File(id) // a snapshot does not outlive its file
	return f
}

// checkRestrictions fails if a request would escape an attribute or an export of the administrator.
func checkRestrictions(v *fsm.View, req any) error {
	switch in := req.(type) {
	case *metapb.SetAttributesRequest:
		if !changesOnlyMultiAttach(in) {
			return fsm.ForbidTenant("a confined token cannot set or clear placement attributes, I/O limits or trash; ask the administrator")
		}
	case *metapb.CloneRequest:
		if _, f := sourceOf(v, in); f != nil {
			return v.CheckTenantCopy(f.Path, "clone")
		}
	case *metapb.SwitchSnapshotRequest:
		if _, f := snapshotAndVolume(v, in.Id); f != nil {
			return v.CheckTenantRollback(f.Path)
		}
	case *metapb.RestoreTrashRequest:
		return checkRestore(v, in)
	case *metapb.RenameRequest:
		if f, err := v.Entry(in.Folder, in.Name); err == nil && v.Node(in.NewFolder) != nil {
			return checkRename(v, f, in)
		}
	case *metapb.RemoveRequest:
		if f, err := v.Lookup(in.Path); err == nil {
			return checkRemoval(v, f, in)
		}
	}
	return nil
}

func checkRename(v *fsm.View, f *fsm.File, in *metapb.RenameRequest) error {
	if v.LostIOLimits(f.ID, in.NewFolder, f.Node.Own) != nil {
		return fsm.ForbidTenant("cannot move %s, because it would lose the I/O limits of its directory; ask the administrator to move it", f.Path[1:])
	}
	return v.CheckTenantRename(f, in.NewFolder, in.NewName)
}

func checkRemoval(v *fsm.View, f *fsm.File, in *metapb.RemoveRequest) error {
	configured := len(f.Node.TenantLimits) > 0 || !setsOnly(f.Node.Own, "multi_attach")
	switch {
	case f.Node.Directory && configured: // it could be created again without them
		return fsm.ForbidTenant("cannot delete directory %s, because the administrator has set its attributes or limits; ask the administrator to delete it",
			f.Path[1:])
	case f.Node.Directory:
		return v.CheckTenantVacate(f)
	case in.KeepSnapshots && v.HasSnapshots(f.ID):
		return v.CheckTenantCopy(f.Path, "keep the snapshots of")
	}
	return nil
}

// changesOnlyMultiAttach reports whether a request sets or removes no other attribute.
func changesOnlyMultiAttach(in *metapb.SetAttributesRequest) bool {
	removesOther := slices.ContainsFunc(in.Inherit, func(name string) bool { return name != "multi-attach" })
	return !removesOther && setsOnly(in.Attributes, "multi_attach")
}

// setsOnly reports whether a message, which may be nil, sets no field but one.
func setsOnly(m proto.Message, name protoreflect.Name) bool {
	only := true
	m.ProtoReflect().Range(func(field protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		only = field.Name() == name
		return only
	})
	return only
}

// keepIOLimits gives a tenant's clone the I/O limits of its source, where those are stricter than
// the ones that it inherits.
func (l *Leader) keepIOLimits(ctx context.Context, c *fsmpb.CloneNode, source uint64) error {
	if requestid.IncomingTenant(ctx) == "" {
		return nil
	}
	return l.View(func(v *fsm.View) error { v.KeepIOLimits(c, source); return nil })
}

// byTenant reports whether a command must record that a tenant has requested it.
func (l *Leader) byTenant(ctx context.Context) bool {
	marked := requestid.IncomingTenant(ctx) != ""
	if marked {
		_ = l.View(func(v *fsm.View) error { marked = v.KnowsTenants(); return nil }) // without a state, the command fails
	}
	return marked
}
