package admin

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"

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

const (
	copyPiece    = 1 << 20
	copyInFlight = 16
)

// copyDisk copies what is not zero to a disk that reads as zeros.
func copyDisk(ctx context.Context, to, from block.Device) error {
	group, going := errgroup.WithContext(ctx)
	group.SetLimit(copyInFlight)
	for at := int64(0); at < from.Size() && going.Err() == nil; {
		extents, err := from.Extents(going, at, from.Size()-at, 1024)
		if err != nil {
			return errors.Join(err, group.Wait())
		}
		for _, e := range extents {
			for end := e.Offset + e.Length; at < end; at += min(copyPiece, end-at) {
				if offset, length := at, min(copyPiece, end-at); !e.Zero {
					group.Go(func() error { return copyPart(to, from, offset, length) })
				}
			}
		}
	}
	return errors.Join(group.Wait(), ctx.Err())
}

// copyPart copies a part of a disk.
func copyPart(to, from block.Device, offset, length int64) error {
	data := make([]byte, length)
	r := &block.Request{Op: block.Read, Offset: offset, Length: length, Data: data}
	if err := submitAndWait(from, r); err != nil {
		return err
	}
	if len(bytes.TrimLeft(data, "\x00")) == 0 {
		return nil
	}
	return submitAndWait(to, &block.Request{Op: block.Write, Offset: offset, Length: length, Data: data})
}

// requestDone is a Completer that waits for one request.
type requestDone chan struct{}

// Complete implements block.Completer.
func (c requestDone) Complete([]*block.Request) { close(c) }

func submitAndWait(d block.Device, r *block.Request) error {
	done := make(requestDone)
	r.Done = done
	d.Submit([]*block.Request{r})
	<-done
	return r.Err
}
