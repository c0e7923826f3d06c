package features

import (
	"errors"
	"path"
	"strings"

	"github.com/google/uuid"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/attr"
	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/namespace"
	"pstorage/target"
)

// site is a cluster with a front end, which keeps idle volumes open as targetd does, and a mount.
type site struct {
	*admintest.Cluster
	volumes *target.Volumes
	exports *target.NBDExports
	mount   *files.Client
}

func startSite(w *world) *site {
	s := &site{Cluster: admintest.Start(w.t, 1)}
	get(s.Admin.SetAttributes(w.ctx, "/", admin.AttributeOptions{Values: attr.Values{"replicas": "1", "chunk-size": "1M"}}))(w)
	meta := get(s.Admin.Conn())(w).Meta
	connect := func(mount bool) (*blockstore.Client, *files.Client) {
		identity := blockstore.Identity{ID: uuid.New(), Incarnation: 1}
		store := get(s.Admin.BlockClientAs(identity))(w)
		names := files.NewClient(files.Config{Meta: meta.(files.Meta), Store: store, Identity: identity, Mount: mount})
		w.t.Cleanup(func() { w.expect(errors.Join(names.Close(), store.Close())) })
		return store, names
	}
	store, names := connect(false)
	s.volumes = target.NewVolumes(store, meta, 0)
	s.volumes.ServeDisks(namespace.New(names))
	w.t.Cleanup(func() { w.expect(s.volumes.Close()) })
	s.exports = &target.NBDExports{Volumes: s.volumes}
	_, s.mount = connect(true)
	return s
}

// find returns a directory of the mount.
func (w *world) find(name string) files.ID {
	id := files.Root
	for part := range strings.SplitSeq(name, "/") {
		if part != "." {
			id = get(w.site.mount.Lookup(w.ctx, id, part))(w).ID
		}
	}
	return id
}

// move is mv in the mount.
func (w *world) move(from, to string) error {
	return w.site.mount.Rename(w.ctx, w.find(path.Dir(from)), path.Base(from), w.find(path.Dir(to)), path.Base(to), files.Replace)
}

// removeTree is rm -r in the mount, for a directory of files.
func (w *world) removeTree(name string) {
	id := w.find(name)
	for _, e := range get(w.site.mount.List(w.ctx, id, "", 1000))(w) {
		w.expect(w.site.mount.Remove(w.ctx, id, e.Name, e.Kind))
	}
	w.expect(w.site.mount.Remove(w.ctx, w.find(path.Dir(name)), path.Base(name), files.Folder))
}

// inDisk calls f with a disk's directory, in a client of its own like that of a ploop command.
func (w *world) inDisk(o *object, f func(ploop.Files) error) error {
	disks := get(w.admin.OpenPloopDisks())(w)
	err := f(get(disks.Folder(w.ctx, "/"+o.path()))(w))
	return errors.Join(err, disks.Close())
}

func (w *world) changeDisk(o *object, change func(*ploop.Tree) error) error {
	return w.inDisk(o, func(directory ploop.Files) error {
		tree, err := ploop.Open(directory, descriptor.Name, "")
		if err != nil {
			return err
		}
		defer tree.Close()
		return change(tree)
	})
}
