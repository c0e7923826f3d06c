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

// TenantCheck decides whether a tenant may make one kind of call.
type TenantCheck interface {
	// Exclusive reports whether no other exclusive request of the tenant may run between the check
	// and the change.
	Exclusive(req any) bool
	// demand returns what a request asks for, or an error if it would escape an attribute or an export
	// of the administrator.
	demand(v *fsm.View, req any) (tenantDemand, error)
}

// tenantDemand is what a request asks for.
type tenantDemand struct {
	cost      fsm.Amounts // added to the tenant's usage; a repeated request adds nothing
	addsSpace bool        // it can give the tenant unwritten space
	discards  *fsm.File   // whose data it discards; may be nil
}

// NoTenantCheck admits every request.
type NoTenantCheck struct{}

// Exclusive implements TenantCheck.
func (NoTenantCheck) Exclusive(any) bool { return false }

func (NoTenantCheck) demand(*fsm.View, any) (d tenantDemand, _ error) { return d, nil }

// tenantCheck is the TenantCheck for one type of request.
type tenantCheck[R any] struct {
	demandOf   func(*fsm.View, *R) (tenantDemand, error)
	concurrent func(*R) bool // nil: every request is exclusive
}

func exclusiveCheck[R any](demandOf func(*fsm.View, *R) (tenantDemand, error)) TenantCheck {
	return &tenantCheck[R]{demandOf: demandOf}
}

func (c *tenantCheck[R]) Exclusive(req any) bool {
	in := req.(*R)
	return c.concurrent == nil || !c.concurrent(in)
}

func (c *tenantCheck[R]) demand(v *fsm.View, req any) (tenantDemand, error) {
	return c.demandOf(v, req.(*R))
}

// The checks of calls.
var (
	TenantCreate   = exclusiveCheck(demandOfCreate)
	TenantClone    = exclusiveCheck(demandOfClone)
	TenantResize   = exclusiveCheck(demandOfResize)
	TenantRename   = exclusiveCheck(demandOfRename)
	TenantSnapshot = exclusiveCheck(demandOfSnapshot)
	TenantProtect  = exclusiveCheck(demandOfProtect)
	TenantRollback = exclusiveCheck(demandOfRollback)
	TenantSchedule = exclusiveCheck(demandOfSchedule)
	TenantExport   = exclusiveCheck(demandOfExport)
	TenantTask     = exclusiveCheck(demandOfTask)
	TenantRestore  = exclusiveCheck(demandOfRestore)

	TenantRemove     = &tenantCheck[metapb.RemoveRequest]{demandOfRemove, func(in *metapb.RemoveRequest) bool { return !in.KeepSnapshots }}
	TenantAttributes = &tenantCheck[metapb.SetAttributesRequest]{demandOfAttributes, func(*metapb.SetAttributesRequest) bool { return true }}
)

// AdmitTenant returns an fsm.TenantError if a request of the tenant at a path would exceed a limit,
// or escape a restriction that the administrator has set. It leaves all other errors to the
// request's handler.
func (l *Leader) AdmitTenant(tenant string, check TenantCheck, req any) error {
	err := l.View(func(v *fsm.View) error {
		d, err := check.demand(v, req)
		if err != nil {
			return err
		}
		if d.cost != (fsm.Amounts{}) {
			l.limits.NoteGrowth(tenant)
		}
		if err := cmp.Or(v.CheckTenantLimits(tenant, d.cost), l.tenantDiscards.check(v, tenant, d)); err != nil {
			return err
		}
		l.tenantDiscards.note(v, d.discards)
		return nil
	})
	if t, is := errors.AsType[*fsm.TenantError](err); is && t.Reason == metapb.TenantRefusal_LIMIT {
		l.tenantRefusals.note(tenant, t.Message)
	}
	return err
}

func demandOfCreate(v *fsm.View, in *metapb.CreateRequest) (d tenantDemand, _ error) {
	if _, err := v.Lookup(in.Path); err != nil {
		d.cost[fsm.TenantVolumes] = 1
		d.addsSpace = true
	}
	return d, nil
}

func demandOfClone(v *fsm.View, in *metapb.CloneRequest) (d tenantDemand, err error) {
	if _, f := sourceOf(v, in); f != nil {
		err = v.CheckTenantCopy(f.Path, "clone")
	}
	d.cost = costOfClone(v, in)
	d.addsSpace = d.cost[fsm.TenantVolumes] > 0
	return d, err
}

func demandOfResize(v *fsm.View, in *metapb.ResizeRequest) (d tenantDemand, _ error) {
	if f, err := v.Lookup(in.Path); err == nil {
		d.cost = v.CostOfChange(f, in.Size, f.Node.Schedule, nil)
	}
	d.addsSpace = true
	return d, nil
}

func demandOfRename(v *fsm.View, in *metapb.RenameRequest) (d tenantDemand, _ error) {
	if f, err := v.Entry(in.Folder, in.Name); err == nil && v.Node(in.NewFolder) != nil {
		return d, checkRename(v, f, in)
	}
	return d, nil
}

func demandOfSnapshot(v *fsm.View, in *metapb.SnapshotRequest) (d tenantDemand, _ error) {
	for i, id := range in.Ids[:min(len(in.Ids), len(in.Paths))] {
		d.cost.Add(v.CostOfSnapshot(in.Paths[i], id))
	}
	return d, nil
}

func demandOfProtect(v *fsm.View, in *metapb.ProtectSnapshotRequest) (d tenantDemand, _ error) {
	if _, f := snapshotAndVolume(v, in.Id); f != nil && in.Protected {
		d.cost = v.CostOfChange(f, f.Node.Size, f.Node.Schedule, in.Id)
	}
	return d, nil
}

func demandOfRollback(v *fsm.View, in *metapb.SwitchSnapshotRequest) (d tenantDemand, err error) {
	if s, f := snapshotAndVolume(v, in.Id); f != nil {
		if err = v.CheckTenantRollback(f.Path); f.Node.KeepsName {
			err = fsm.ForbidTenant("cannot roll back %s, because it was deleted; clone the snapshot instead", f.Path[1:])
		}
		d.cost = v.CostOfChange(f, s.Size, f.Node.Schedule, in.Id)
		d.discards = f
	}
	d.addsSpace = true
	return d, err
}

func demandOfSchedule(v *fsm.View, in *metapb.SetScheduleRequest) (d tenantDemand, _ error) {
	if f, err := v.Lookup(in.Path); err == nil {
		d.cost = v.CostOfChange(f, f.Node.Size, scheduleIn(in.Schedule), nil)
	}
	return d, nil
}

func demandOfExport(v *fsm.View, in *metapb.SetExportRequest) (tenantDemand, error) {
	return tenantDemand{cost: v.CostOfExport(in.GetExport().GetName())}, nil
}

func demandOfTask(v *fsm.View, in *metapb.StartTaskRequest) (tenantDemand, error) {
	return tenantDemand{cost: v.CostOfTask(in.Path)}, nil
}

func demandOfRestore(v *fsm.View, in *metapb.RestoreTrashRequest) (d tenantDemand, err error) {
	if err = checkRestore(v, in); err == nil && !in.InPlace {
		d.cost, _ = v.CostOfRestore(in.Id, in.Path) // checkRestore has reported the error
	}
	return d, err
}

func demandOfRemove(v *fsm.View, in *metapb.RemoveRequest) (d tenantDemand, _ error) {
	if f, err := v.Lookup(in.Path); err == nil {
		return tenantDemand{discards: f}, checkRemoval(v, f, in)
	}
	return d, nil
}

func demandOfAttributes(_ *fsm.View, in *metapb.SetAttributesRequest) (d tenantDemand, _ error) {
	if !changesOnlyMultiAttach(in) {
		return d, fsm.ForbidTenant("a confined token cannot set or clear placement attributes, I/O limits or trash; ask the administrator")
	}
	return d, nil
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
func byTenant(ctx context.Context) bool { return requestid.IncomingTenant(ctx) != "" }
