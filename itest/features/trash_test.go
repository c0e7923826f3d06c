package features

import (
	"path"
	"slices"

	"pstorage/admin"
	"pstorage/admin/views"
)

// trashed is a deleted object, with the entries of its files.
type trashed struct {
	*object
	entries []views.TrashEntry
}

// undo is the state of a volume before its last rollback.
type undo struct {
	entry string
	data  []byte
}

// newEntries returns what a change has put into the trash.
func (w *world) newEntries(change func()) []views.TrashEntry {
	before := get(w.admin.ListTrash(w.ctx, ""))(w)
	change()
	return slices.DeleteFunc(get(w.admin.ListTrash(w.ctx, ""))(w), func(e views.TrashEntry) bool {
		return slices.ContainsFunc(before, func(old views.TrashEntry) bool { return old.ID == e.ID })
	})
}

func (w *world) keepUndo(o *object, rollBack func()) {
	entries := w.newEntries(rollBack)
	if o.undo = nil; o.directory.trash {
		if len(entries) != 1 {
			w.t.Fatalf("%s: the trash has got %+v", w.current(), entries)
		}
		o.undo = &undo{entries[0].ID, o.data}
	}
}

func (w *world) restoreEntry(id, to string) {
	get(w.admin.RestoreTrash(w.ctx, get(w.admin.PlanRestoreTrash(w.ctx, id, admin.RestoreTrashOptions{To: to}))(w)))(w)
}

func (w *world) undoRollback(o *object) {
	u := o.undo
	w.stopGuest(o.is)
	w.log("undo the rollback of %s", o.name())
	w.keepUndo(o, func() { w.restoreEntry(u.entry, "") })
	o.data = u.data
}

func (w *world) remove(o *object) {
	if o.isDisk && o.lun != 0 {
		return // rm -r would fail file by file
	}
	w.stopGuest(o.is)
	w.log("delete %s", o.path())
	entries := w.newEntries(func() {
		if o.deleted = true; o.isDisk {
			w.removeTree(o.path())
		} else {
			o.deleted = w.removeVolume(o)
		}
	})
	if !o.deleted {
		return
	}
	if w.objects, o.undo = without(w.objects, o), nil; o.directory.trash {
		w.trash = append(w.trash, &trashed{o, entries})
	}
	if o.export != nil {
		w.toggleExport(o)
	}
}

func (w *world) removeVolume(o *object) bool {
	plan, err := w.admin.PlanRemoveVolume(w.ctx, o.name())
	if err == nil {
		err = w.admin.RemoveVolume(w.ctx, plan)
	}
	if w.expect(err, append(w.cloneRefusals(o.owns), must(o.lun != 0, "LUN"))...) {
		return true
	}
	if o.lun == 0 {
		w.log("delete %s --defer", o.name())
		plan.Defer = true
		w.expect(w.admin.RemoveVolume(w.ctx, plan))
	}
	return o.lun == 0
}

func (w *world) restoreFromTrash(*object) {
	if len(w.trash) == 0 || len(w.objects) >= maxObjects {
		return
	}
	t := pick(w, w.trash)
	if w.trash = without(w.trash, t); w.isTaken(t.path()) {
		t.base = w.newName("restored")
	}
	w.log("restore %s from the trash", t.path())
	if t.isDisk {
		get(w.admin.CreateDirectory(w.ctx, t.path(), nil))(w)
	}
	for _, e := range t.entries {
		if t.isDisk {
			w.restoreEntry(e.ID, path.Join(t.path(), path.Base(e.Name)))
		} else if get(w.admin.TrashEntry(w.ctx, e.ID))(w).Name == t.path() {
			w.restoreEntry(e.ID, "")
		} else {
			w.restoreEntry(e.ID, t.path())
		}
	}
	w.add(t.object)
}

func (w *world) isTaken(name string) bool {
	return slices.ContainsFunc(w.objects, func(o *object) bool { return o.path() == name })
}

func (w *world) purgeTrash(*object) {
	w.log("purge the trash")
	w.expect(w.admin.PurgeTrash(w.ctx, get(w.admin.PlanPurgeTrash(w.ctx))(w)))
	w.trash = nil
	for _, o := range w.objects {
		o.undo = nil
	}
}

func (w *world) toggleTrash(o *object) {
	d := o.directory
	d.trash = !d.trash
	w.log("set %v on %s", d.attributes(), d.name)
	get(w.admin.SetAttributes(w.ctx, d.name, admin.AttributeOptions{Values: d.attributes()}))(w)
}

// recreateDirectory deletes a directory with all its objects by mistake. Deleting a mirrored one
// would stop its mirror.
func (w *world) recreateDirectory(o *object) {
	d := o.directory
	if w.mirror != nil && w.mirror.directory == d {
		return
	}
	for _, member := range w.where(d.has) {
		if member.lun != 0 {
			w.toggleLUN(member)
		}
		w.remove(member)
	}
	w.log("rmdir %s", d.name)
	w.expect(w.admin.RemoveVolume(w.ctx, get(w.admin.PlanRemoveVolume(w.ctx, d.name))(w)))
	w.createDirectory(d)
}
