package features

import (
	"bytes"
	"cmp"
	"slices"

	"pstorage/admin"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
)

func (o *object) remember(name, uuid string) *snapshot {
	s := &snapshot{name, uuid, o, o.data}
	o.snapshots = append(o.snapshots, s)
	return s
}

func (s *snapshot) at() string { return s.of.name() + "@" + s.name }

func (w *world) snapshot(o *object) {
	if o.isDisk {
		id := "{" + w.newUUID() + "}"
		w.log("snapshot %s@%s", o.name(), id)
		w.expect(w.changeDisk(o, func(t *ploop.Tree) error { return t.Snapshot(descriptor.GUID(id)) }))
		o.remember(id, id)
		return
	}
	options := admin.SnapshotOptions{Name: w.newName("snap"), UUID: pick(w, []string{"", w.newUUID()})}
	w.log("snapshot %s@%s %s", o.name(), options.Name, options.UUID)
	o.remember(options.Name, get(w.admin.TakeSnapshots(w.ctx, []string{o.name()}, options))(w)[0].UUID)
}

// snapshotDirectory remembers only the snapshots of volumes. Those of the files of disks stay, and
// must not be in anybody's way.
func (w *world) snapshotDirectory(o *object) {
	name := w.newName("group")
	w.log("snapshot %s/ as %s", o.directory.name, name)
	get(w.admin.TakeSnapshots(w.ctx, []string{o.directory.name + "/"}, admin.SnapshotOptions{Name: name}))(w)
	for _, member := range w.where(o.directory.has) {
		if isVolume(member) {
			member.remember(name, get(w.admin.Snapshot(w.ctx, member.name()+"@"+name))(w).UUID)
		}
	}
}

func (w *world) rollBack(o *object) { w.rollBackTo(pick(w, o.snapshots)) }

func (w *world) rollBackTo(s *snapshot) {
	o := s.of
	w.stopGuest(o.is)
	w.log("roll back to %s", s.at())
	if o.isDisk {
		w.expect(w.changeDisk(o, func(t *ploop.Tree) error { return t.Switch(descriptor.GUID(s.name)) }))
	} else {
		o.formerParent = cmp.Or(o.parent, o.formerParent)
		plan := get(w.admin.PlanRollback(w.ctx, s.at()))(w)
		w.keepUndo(o, func() { get(w.admin.Rollback(w.ctx, plan))(w) })
	}
	o.data = s.data
}

// readsFrom reports whether any state of an object may depend on a snapshot that matches.
func (o *object) readsFrom(match func(*snapshot) bool) bool {
	parent := cmp.Or(o.parent, o.formerParent)
	return parent != nil && (match(parent) || parent.of.readsFrom(match))
}

// cloneRefusals are the right answers to a deletion. Clones in the trash do not prevent it.
func (w *world) cloneRefusals(match func(*snapshot) bool) []refusal {
	return []refusal{
		must(len(w.where(func(o *object) bool { return o.parent != nil && match(o.parent) })) > 0, "has clones"),
		may(len(w.where(func(o *object) bool { return o.readsFrom(match) })) > 0, "has clones"),
	}
}

func (o *object) owns(s *snapshot) bool { return s.of == o }

func (w *world) deleteSnapshot(o *object) {
	s := pick(w, o.snapshots)
	w.log("delete %s", s.at())
	o.snapshots = without(o.snapshots, s)
	if o.isDisk {
		w.expect(w.changeDisk(o, func(t *ploop.Tree) error { return t.Delete(descriptor.GUID(s.name)) }))
		return
	}
	plan, err := w.admin.PlanDeleteSnapshots(w.ctx, s.at())
	if err == nil {
		err = w.admin.DeleteSnapshots(w.ctx, plan)
	}
	if !w.expect(err, w.cloneRefusals(func(parent *snapshot) bool { return parent == s })...) {
		w.log("delete %s --defer", s.at())
		w.expect(w.admin.DeleteSnapshots(w.ctx, get(w.admin.PlanDeferredDeleteSnapshots(w.ctx, s.at()))(w)))
	}
}

func (w *world) clone(o *object) {
	from, source := &snapshot{of: o, data: o.data}, o.name()
	if hasSnapshots(o) && w.chance() {
		from = pick(w, o.snapshots)
		source = from.at()
	}
	if clone := w.newObject(false, from.data); clone != nil {
		w.log("clone %s to %s", source, clone.name())
		get(w.admin.Clone(w.ctx, source, []string{clone.name()}, nil))(w)
		clone.parent = from
		w.add(clone)
	}
}

// flatten first does what the manual asks for.
func (w *world) flatten(o *object) {
	isClone := func(other *object) bool { return other.readsFrom(o.owns) }
	if len(w.where(isClone)) > 0 || slices.ContainsFunc(w.trash, func(t *trashed) bool { return isClone(t.object) }) {
		return
	}
	for hasSnapshots(o) {
		w.deleteSnapshot(o)
	}
	w.log("flatten %s", o.name())
	get(w.admin.Flatten(w.ctx, o.name(), admin.FlattenOptions{}))(w)
	o.parent = nil
}

// replica is a snapshot that was exported, and its import.
type replica struct{ source, imported *snapshot }

func (s *snapshot) exists() bool { return !s.of.deleted && slices.Contains(s.of.snapshots, s) }

// send exports a new snapshot and imports it, as an increment if both sides have the last one.
func (w *world) send(o *object) {
	var to *object
	var options admin.BackupOptions
	if r := o.replica; r != nil && r.source.exists() && r.imported.exists() && len(r.source.data) <= len(o.data) {
		w.rollBackTo(r.imported)
		to, options.Since = r.imported.of, pick(w, []string{r.source.name, r.source.uuid})
	} else if to = w.newObject(false, nil); to == nil {
		return
	}
	w.snapshot(o)
	s := o.snapshots[len(o.snapshots)-1]
	w.log("send %s since %q to %s", s.at(), options.Since, to.name())
	var stream bytes.Buffer
	w.expect(w.admin.Export(w.ctx, s.at(), &stream, options))
	result, err := w.admin.Import(w.ctx, to.name(), &stream, admin.ImportOptions{})
	if !w.expect(err, must(to.lun != 0 && len(to.data) != len(o.data), "grow the LUN")) {
		return
	}
	if result.Snapshot.Origin != s.uuid {
		w.t.Fatalf("%s: the origin is %s instead of %s", w.current(), result.Snapshot.Origin, s.uuid)
	}
	to.data = s.data
	o.replica = &replica{s, to.remember(s.name, result.Snapshot.UUID)}
	if options.Since == "" {
		w.add(to)
	} else {
		w.verify(to)
	}
}
