package admin

import (
	"context"
	"errors"
	"path/filepath"
	"strings"

	"pstorage/blockstore/block"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	ploopimage "pstorage/ploop/image"
)

// descriptorEnding ends the name of what describes a ploop disk with its snapshots. Such disks are
// read and written here; single images are left to qemu-img.
const descriptorEnding = ".xml"

// IsPloopDescriptor reports whether an argument of Convert names a ploop disk.
func IsPloopDescriptor(file string) bool {
	return strings.HasSuffix(file, descriptorEnding) || strings.Contains(file, descriptorEnding+"@")
}

// readPloop calls f with a ploop disk: as it is now, or as in a snapshot (DiskDescriptor.xml@UUID).
func (t *conversion) readPloop(ctx context.Context, file string, f func(block.Device) error) (err error) {
	var snapshotID descriptor.GUID
	if path, snapshot, named := strings.Cut(file, descriptorEnding+"@"); named {
		var err error
		if snapshotID, err = descriptor.ParseGUID(snapshot); err != nil {
			return Errorf(Invalid, "%w", err)
		}
		file = path + descriptorEnding
	}
	file, err = filepath.Abs(file)
	if err != nil {
		return err
	}
	dir, name := filepath.Split(file)
	folder, err := t.directory(ctx, dir)
	if err != nil {
		return err
	}
	tree, err := ploop.Open(folder, name, filepath.Clean(dir))
	if err != nil {
		return err
	}
	id := descriptor.Top
	if snapshotID != "" {
		id = tree.Resolve(snapshotID)
	}
	disk, err := tree.Disk(id, false)
	tree.Close()
	if err != nil {
		return err
	}
	return errors.Join(f(disk), disk.Close())
}

// newPloop makes a ploop disk that fill fills. Its image is beside the descriptor.
func (t *conversion) newPloop(ctx context.Context, path string, size int64, fill func(block.Device) error) (err error) {
	dir, name := filepath.Split(path)
	g := ploopimage.Geometry{Version: 2, Size: size, Cluster: ploopimage.DefaultCluster, Exact: true}
	folder, err := t.directory(ctx, dir)
	if err != nil {
		return err
	}
	return ploopError(ploop.Create(folder, name, "root.hds", ploop.Format{Geometry: g}, func(d *ploopimage.Disk) error { return fill(t.watch(d)) }))
}
