package transfer

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"pstorage/blockstore/block"
	ploopcmd "pstorage/cli/cmd/ploop"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	ploopimage "pstorage/ploop/image"
)

// descriptorEnding ends the name of what describes a ploop disk with its snapshots. Such disks are
// read and written here; single images are left to qemu-img.
const descriptorEnding = ".xml"

func isDescriptor(file string) bool {
	return strings.HasSuffix(file, descriptorEnding) || strings.Contains(file, descriptorEnding+"@")
}

// readPloop calls f with a ploop disk: as it is now, or as in a snapshot (DiskDescriptor.xml@UUID).
func readPloop(ctx context.Context, env *cmdutil.Env, file string, f func(block.Device) error) (err error) {
	var snapshotID descriptor.GUID
	if path, snapshot, named := strings.Cut(file, descriptorEnding+"@"); named {
		var err error
		if snapshotID, err = descriptor.ParseGUID(snapshot); err != nil {
			return cmdutil.Usagef("%w", err)
		}
		file = path + descriptorEnding
	}
	file, err = filepath.Abs(file)
	if err != nil {
		return err
	}
	dir, name := filepath.Split(file)
	clusters := &ploopcmd.ClusterDisks{Env: env}
	defer func() { err = errors.Join(err, clusters.Closer.Close()) }()
	folder, err := clusters.Folder(ctx, dir)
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

// convertPloop converts a ploop disk to a volume or an image file, or the other way round. from and
// to are as the user has given them.
func convertPloop(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command, from, to, format string, attributes *metapb.Attributes) error {
	if isDescriptor(from) {
		return ploopcmd.PloopError(readPloop(ctx, env, from, func(source block.Device) error { return convertDisk(ctx, env, cmd, source, to, format, attributes) }))
	}
	if name, isVolume := strings.CutPrefix(from, cmdutil.VolumeMark); isVolume {
		return withSnapshot(ctx, env, cmd, name, func(source block.Device) error {
			return newPloop(ctx, env, to, source.Size(), func(disk block.Device) error { return copyDisk(ctx, disk, source) })
		})
	}
	known, err := ImageFormat(format, from, true)
	if err != nil {
		return err
	}
	has, err := inspect(ctx, env, from, known)
	if err != nil {
		return err
	}
	return newPloop(ctx, env, to, has, func(disk block.Device) error { return readImage(ctx, from, known, disk) })
}

// convertDisk makes a volume, an image file or another ploop disk of an open one.
func convertDisk(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command, source block.Device, to, format string, attributes *metapb.Attributes) error {
	name, isVolume := strings.CutPrefix(to, cmdutil.VolumeMark)
	if isVolume {
		path, err := cmdutil.VolumePath(name)
		if err != nil {
			return err
		}
		return newVolume(ctx, env, cmd, path, attributes, source.Size(), func(volume block.Device) error { return copyDisk(ctx, volume, source) })
	}
	if isDescriptor(to) {
		return newPloop(ctx, env, to, source.Size(), func(disk block.Device) error { return copyDisk(ctx, disk, source) })
	}
	known, err := ImageFormat(format, to, false)
	if err != nil {
		return err
	}
	return newImage(env, to, func(unfinished string) error { return writeImage(ctx, source, unfinished, to, known) })
}

// newPloop makes a ploop disk that fill fills. Its image is beside the descriptor.
func newPloop(ctx context.Context, env *cmdutil.Env, path string, size int64, fill func(block.Device) error) (err error) {
	dir, name := filepath.Split(path)
	g := ploopimage.Geometry{Version: 2, Size: size, Cluster: ploopimage.DefaultCluster, Exact: true}
	clusters := &ploopcmd.ClusterDisks{Env: env}
	defer func() { err = errors.Join(err, clusters.Closer.Close()) }()
	folder, err := clusters.Folder(ctx, dir)
	if err != nil {
		return err
	}
	return ploopcmd.PloopError(ploop.Create(folder, name, "root.hds", ploop.Format{Geometry: g}, func(d *ploopimage.Disk) error { return fill(d) }))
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
	if err := await(from, r); err != nil {
		return err
	}
	if len(bytes.TrimLeft(data, "\x00")) == 0 {
		return nil
	}
	return await(to, &block.Request{Op: block.Write, Offset: offset, Length: length, Data: data})
}

// answered is a Completer that waits for one request.
type answered chan struct{}

// Complete implements block.Completer.
func (c answered) Complete([]*block.Request) { close(c) }

func await(d block.Device, r *block.Request) error {
	done := make(answered)
	r.Done = done
	d.Submit([]*block.Request{r})
	<-done
	return r.Err
}
