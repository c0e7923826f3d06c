package features

// The life of an object: its data, its names, and how it is served.

import (
	"slices"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
)

const targetName = "san"

func (d *directory) attributes() attr.Values {
	return attr.Values{"trash": map[bool]string{false: "off", true: "1d"}[d.trash]}
}

func (w *world) createDirectory(d *directory) {
	w.log("mkdir %s %v", d.name, d.attributes())
	get(w.admin.CreateDirectory(w.ctx, d.name, d.attributes()))(w)
}

func (w *world) createAnother(*object) { w.create(w.rand.IntN(5) < 2) }

func (w *world) create(isDisk bool) *object {
	o := w.newObject(isDisk, make([]byte, sizeStep*(1+w.rand.IntN(5))))
	if o == nil {
		return nil
	}
	w.log("create %s", o.name())
	if o.isDisk {
		get(w.admin.CreateDirectory(w.ctx, o.path(), nil))(w)
		format := ploop.Format{Version: 2, Size: int64(len(o.data)), Cluster: 64 << 10, Exact: true}
		w.expect(w.inDisk(o, func(directory ploop.Files) error {
			return ploop.Create(directory, descriptor.Name, "root.hds", format, nil)
		}))
	} else {
		get(w.admin.CreateVolume(w.ctx, o.name(), admin.VolumeOptions{Size: uint64(len(o.data))}))(w)
	}
	w.add(o)
	w.write(o)
	return o
}

func (w *world) write(o *object) {
	at := block.SectorSize * w.rand.IntN(len(o.data)/block.SectorSize)
	data := blocktest.Bytes(w.rand.Uint64(), min(len(o.data)-at, block.SectorSize*(1+w.rand.IntN(200))))
	w.log("write %d bytes at %d of %s", len(data), at, o.name())
	d := w.open(o.name(), w.site.volumes)
	for _, r := range []*block.Request{blocktest.Write(int64(at), data), {Op: block.Flush}} {
		blocktest.Do(d, r)
		w.expect(r.Err)
	}
	w.expect(d.Close())
	o.data = slices.Concat(o.data[:at], data, o.data[at+len(data):])
}

// guest keeps a volume in use during the operations that the manual allows then.
type guest struct {
	block.Device
	of *object
}

func (w *world) startGuest(o *object) {
	w.stopGuest(anything)
	w.log("start a guest on %s", o.name())
	w.guest = &guest{w.open(o.name(), w.site.volumes), o}
}

func (w *world) stopGuest(on func(*object) bool) {
	if g := w.guest; g != nil && on(g.of) {
		w.log("stop the guest on %s", g.of.name())
		w.guest = nil
		w.expect(g.Close())
	}
}

func (o *object) is(other *object) bool { return o == other }

func (w *world) resize(o *object) {
	size := len(o.data) + sizeStep
	w.log("resize %s to %d", o.name(), size)
	if o.isDisk {
		w.expect(w.changeDisk(o, func(t *ploop.Tree) error {
			draft, err := t.Draft()
			if err == nil {
				err = draft.Resize(int64(size))
			}
			if err == nil {
				err = draft.Commit()
			}
			return err
		}))
	} else {
		get(w.admin.ResizeVolume(w.ctx, o.name(), uint64(size)))(w)
	}
	o.data = slices.Concat(o.data, make([]byte, sizeStep))
}

// rename moves an object, possibly into or out of a mirror or the scope of the trash.
func (w *world) rename(o *object) {
	w.stopGuest(o.is)
	to := *o
	to.directory, to.base = pick(w, w.directories), w.newName("moved")
	w.log("rename %s to %s", o.path(), to.path())
	if o.isDisk && w.expect(w.move(o.path(), to.path()), must(o.lun != 0, "LUN")) ||
		!o.isDisk && w.expect(w.admin.RenameVolume(w.ctx, o.path(), to.path()), must(o.lun != 0, "LUN")) {
		if to.directory != o.directory {
			o.undo = nil
		}
		o.directory, o.base = to.directory, to.base
	}
}

func (w *world) renameDirectory(o *object) {
	d, name := o.directory, w.newName("dir")
	w.stopGuest(d.has)
	w.log("rename %s to %s", d.name, name)
	hasLUN := slices.ContainsFunc(w.where(d.has), func(o *object) bool { return o.lun != 0 })
	if w.expect(w.move(d.name, name), must(hasLUN, "LUN")) {
		d.name = name
	}
}

// export is an NBD export.
type export struct {
	name     string
	snapshot *snapshot // nil: of the object itself
}

func (w *world) toggleExport(o *object) {
	if o.export != nil {
		w.log("unexport %s", o.export.name)
		get(w.admin.UnexportNBD(w.ctx, o.export.name))(w)
		o.export = nil
		return
	}
	e, source := &export{name: w.newName("export")}, o.name()
	if hasSnapshots(o) && w.chance() {
		e.snapshot = pick(w, o.snapshots)
		source += "@" + pick(w, []string{e.snapshot.name, e.snapshot.uuid})
	}
	w.log("export %s as %s", source, e.name)
	err := errorOf(w.admin.ExportNBD(w.ctx, source, admin.NBDExportOptions{Name: e.name}))
	if w.expect(err, must(o.lun != 0 && isVolume(o) && e.snapshot == nil, "is a LUN")) {
		o.export = e
	}
}

// toggleLUN uses a target that is stopped.
func (w *world) toggleLUN(o *object) {
	w.stopGuest(o.is)
	if o.lun != 0 {
		w.log("remove LUN %d (%s)", o.lun, o.name())
		get(w.admin.DeleteLUN(w.ctx, get(w.admin.PlanDeleteLUN(w.ctx, targetName, o.lun))(w)))(w)
		o.lun = 0
		return
	}
	number, options := uint32(1), admin.AddLUNOptions{Volume: o.name()}
	for slices.ContainsFunc(w.objects, func(o *object) bool { return o.lun == number }) {
		number++
	}
	if o.isDisk {
		options = admin.AddLUNOptions{Disk: "/" + o.name()}
	}
	w.log("add %s as LUN %d", o.name(), number)
	exported := isVolume(o) && o.export != nil && o.export.snapshot == nil
	if w.expect(errorOf(w.admin.AddLUN(w.ctx, targetName, number, options)), must(exported, "export")) {
		o.lun = number
	}
}
