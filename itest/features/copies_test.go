package features

// Backups and mirrors.

import (
	"net"
	"path"
	"slices"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/meta/mirrorpb"
)

// backup has an object as it was at the time.
type backup struct {
	object
	at, original string
}

func (w *world) backUp(o *object) {
	w.log("back up %s", o.path())
	results := get(w.admin.CreateBackups(w.ctx, w.repository, []string{o.path()}, admin.CreateBackupOptions{}))(w)
	w.rememberBackup(o, results)
}

func (w *world) backUpDirectory(o *object) {
	w.log("back up %s", o.directory.name)
	results := get(w.admin.CreateBackups(w.ctx, w.repository, []string{o.directory.name}, admin.CreateBackupOptions{}))(w)
	for _, member := range w.where(o.directory.has) {
		if isVolume(member) {
			w.rememberBackup(member, results)
		}
	}
}

func (w *world) rememberBackup(o *object, results []admin.BackupResult) {
	i := slices.IndexFunc(results, func(r admin.BackupResult) bool { return path.Clean(r.Backup.Volume) == o.path() })
	if i < 0 {
		w.t.Fatalf("%s: %s is not among %+v", w.current(), o.path(), results)
	}
	copied := object{isDisk: o.isDisk, directory: o.directory, base: o.base, data: o.data}
	w.backups = append(w.backups, &backup{copied, results[i].Backup.At(), o.path()})
}

// restoreBackup uses the original name if that is free.
func (w *world) restoreBackup(*object) {
	if len(w.backups) == 0 || len(w.objects) >= maxObjects {
		return
	}
	b, options := pick(w, w.backups), admin.RestoreOptions{}
	o := new(b.object)
	if o.path() != b.original || w.isTaken(b.original) {
		o = w.newObject(b.isDisk, b.data)
		options.To = o.path()
	}
	w.log("restore a backup of %s to %q", b.original, options.To)
	get(w.admin.RestoreBackup(w.ctx, w.repository, b.at, options))(w)
	w.dropRestoredExports()
	inherit := admin.AttributeOptions{Values: attr.Values{"trash": attr.Inherit}, Recursive: o.isDisk} // it has the value of the original
	get(w.admin.SetAttributes(w.ctx, o.path(), inherit))(w)
	w.add(o)
}

// dropRestoredExports removes the exports that a restore has brought back, which the model lacks.
func (w *world) dropRestoredExports() {
	for _, e := range get(w.admin.NBDExports(w.ctx))(w) {
		if len(w.where(func(o *object) bool { return o.export != nil && o.export.name == e.Name })) == 0 {
			get(w.admin.UnexportNBD(w.ctx, e.Name))(w)
		}
	}
}

const mirrorName = "standby"

// mirrored is the mirror of a directory. The test runs its jobs.
type mirrored struct {
	directory *directory
	secondary *site
	id        []byte
}

// listen lets the peers of a site connect. admit loads them.
func (w *world) listen(s *site) (options admin.PairOptions, admit func()) {
	listener := get(net.Listen("tcp", "127.0.0.1:0"))(w)
	server := s.Admin.MirrorSite().NewServer(listener)
	w.t.Cleanup(server.Close)
	return admin.PairOptions{Addresses: []string{listener.Addr().String()}}, func() {
		server.Admit(get(s.Admin.MirrorSite().Cluster.Peers(w.ctx, true))(w).Peers)
	}
}

func (w *world) createMirror(d *directory) {
	w.log("mirror %s", d.name)
	west := startSite(w)
	atEast, admitAtEast := w.listen(w.site)
	atWest, admitAtWest := w.listen(west)
	token := get(w.admin.InvitePeer(w.ctx, "west", atEast, 0))(w)
	admitAtEast()
	get(west.Admin.JoinPeer(w.ctx, "east", token, atWest))(w)
	admitAtEast()
	admitAtWest()
	get(w.admin.CreateMirror(w.ctx, mirrorName, "west", []string{d.name}, admin.MirrorSettings{}))(w)
	list := get(mirrorpb.NewMirrorsClient(get(w.admin.Conn())(w).Client).ListMirrors(w.ctx, &mirrorpb.ListMirrorsRequest{}))(w)
	w.mirror = &mirrored{d, west, list.Mirrors[0].Mirror.Id}
}

func (w *world) replicate(from *site) {
	w.expect(from.Admin.MirrorHandler().Run(w.ctx, w.mirror.id, func(int64, int64) {}))
}

// syncMirror verifies the secondary with a recovery drill.
func (w *world) syncMirror(o *object) {
	if w.mirror == nil {
		w.createMirror(o.directory)
	}
	w.log("sync the mirror")
	get(w.admin.SyncMirror(w.ctx, mirrorName, admin.MirrorWait{NoWait: true}))(w)
	w.replicate(w.site)
	members, west, drill := w.where(w.mirror.directory.has), w.mirror.secondary, w.newName("drill")
	if len(members) == 0 {
		return
	}
	w.log("clone the mirror to %s", drill)
	get(west.Admin.CloneMirror(w.ctx, mirrorName, drill))(w)
	for _, member := range members {
		w.compare(path.Join(drill, member.name()), west.volumes, member.data)
	}
}

func (w *world) failOverAndBack(o *object) {
	if w.mirror == nil {
		w.syncMirror(o)
	}
	w.stopGuest(w.mirror.directory.has)
	for _, sites := range [][2]*site{{w.site, w.mirror.secondary}, {w.mirror.secondary, w.site}} {
		from, to := sites[0], sites[1]
		w.log("fail over (back: %t)", to == w.site)
		get(from.Admin.DemoteMirror(w.ctx, mirrorName, admin.MirrorWait{NoWait: true}))(w)
		w.replicate(from)
		get(to.Admin.PromoteMirror(w.ctx, mirrorName))(w)
		for _, member := range w.where(w.mirror.directory.has) {
			w.compare(member.name(), to.volumes, member.data)
		}
	}
}
