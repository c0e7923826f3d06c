package transfer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"pstorage/admin/image"
	"pstorage/admin/size"
	"pstorage/backup"
	"pstorage/backup/stream"
	"pstorage/blockstore/block"
	"pstorage/cli/cmd/snapshot"
	"pstorage/cli/cmdutil"
	"pstorage/meta/metapb"
)

// imageError returns an error of package image with its exit code.
func imageError(err error) error {
	switch {
	case errors.Is(err, image.ErrNoTool), errors.Is(err, image.ErrFormat):
		return cmdutil.Coded(cmdutil.ExitUsage, err)
	case errors.Is(err, image.ErrInUse):
		return cmdutil.Coded(cmdutil.ExitRefused, err)
	}
	return err
}

// convertTo writes a snapshot to an image file. If none is named, it takes one.
func convertTo(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command, name, file string, format image.Format) error {
	return newImage(env, file, func(unfinished string) error {
		return withSnapshot(ctx, env, cmd, name, func(source block.Device) error { return writeImage(ctx, source, unfinished, file, format) })
	})
}

// writeImage writes a disk to an image file that will later be renamed to inTheEnd.
func writeImage(ctx context.Context, source block.Device, file, inTheEnd string, format image.Format) error {
	return overNBD(ctx, source, true, func(disk *os.File) error { return imageError(image.Write(ctx, disk, file, inTheEnd, format)) })
}

// newImage has write make a file, which gets its name when it is complete.
func newImage(env *cmdutil.Env, file string, write func(unfinished string) error) error {
	if _, err := os.Lstat(file); err == nil {
		return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s is there already", file))
	}
	f, err := claimPartial(file + Partial)
	if err != nil {
		return err
	}
	defer f.Close()
	path, err := filepath.Abs(f.Name())
	if err == nil {
		err = trackTemp(env, TempResource{File: path})
	}
	if err == nil {
		err = write(f.Name())
	}
	if err == nil {
		err = f.Sync()
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return Publish(f.Name(), file)
}

// withSnapshot calls f with a snapshot. If none is named, it takes one.
func withSnapshot(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command, name string, f func(block.Device) error) (err error) {
	meta, closer, err := env.Connect()
	if err != nil {
		return err
	}
	defer closer.Close()
	found, drop, err := snapshotToExport(env, cmd, meta, name, exportOptions{by: "convert"})
	if err != nil {
		return err
	}
	if drop != nil {
		defer func() { err = errors.Join(err, drop()) }()
	}
	client, err := env.Admin().BlockClient()
	if err != nil {
		return err
	}
	defer client.Close()
	source, err := client.OpenSnapshot(ctx, found.GetPath(), snapshot.SnapshotUUID(found))
	if err != nil {
		return snapshot.ExplainSnapshot(env, "convert "+name, err)
	}
	defer source.Close()
	return f(source)
}

// ConversionPrefix begins the ids of imports that cannot be resumed, because only the command that
// began them knows their source.
const ConversionPrefix = "convert\x00"

// convertFrom makes a volume from an image file.
func convertFrom(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command, file, path string, format image.Format, attributes *metapb.Attributes) error {
	has, err := inspect(ctx, env, file, format)
	if err != nil {
		return err
	}
	return newVolume(ctx, env, cmd, path, attributes, has, func(volume block.Device) error { return readImage(ctx, file, format, volume) })
}

// readImage copies an image file to a disk that reads as zeros.
func readImage(ctx context.Context, file string, format image.Format, to block.Device) error {
	return overNBD(ctx, to, false, func(disk *os.File) error { return imageError(image.Read(ctx, file, format, disk)) })
}

// inspect returns the size of an image's disk, and says what is special about the file.
func inspect(ctx context.Context, env *cmdutil.Env, file string, format image.Format) (int64, error) {
	has, names, err := image.Inspect(ctx, file, format)
	if err != nil {
		return 0, imageError(err)
	}
	if format.Name == image.Raw {
		warnOfPartitions(env, file, has)
	}
	for _, name := range names {
		fmt.Fprintf(env.Err, "%s stands on %s, which is read too\n", file, name)
	}
	return has, nil
}

// newVolume makes a volume that fill fills, as an import whose source only this command knows. No
// client can open the volume before the import has ended. If the import fails, the volume is
// removed.
func newVolume(ctx context.Context, env *cmdutil.Env, cmd *cobra.Command, path string, attributes *metapb.Attributes, has int64, fill func(block.Device) error) error {
	meta, closer, err := env.Connect()
	if err != nil {
		return err
	}
	defer closer.Close()
	id := stream.ID(uuid.New())
	copy(id[:], ConversionPrefix)
	has = (has + block.SectorSize - 1) / block.SectorSize * block.SectorSize
	i := &ImportRun{Env: env, cmd: cmd, Path: path, attributes: attributes, Meta: meta, image: true, H: stream.Header{Snapshot: id, Size: has}}
	if i.Client, err = env.Admin().BlockClient(); err != nil {
		return err
	}
	if err := trackTemp(env, TempResource{Volume: path, Import: id[:]}); err != nil {
		return errors.Join(err, i.Client.Close())
	}
	if _, err := i.Prepare(ctx); err != nil {
		err = errors.Join(err, i.Client.Close())
		if i.created {
			err = errors.Join(err, i.forget())
		}
		return err
	}
	err = fill(i.volume)
	var taken *metapb.Snapshot
	if err == nil {
		err = backup.Flush(i.volume)
	}
	if err == nil {
		taken, err = i.finish()
	}
	err = errors.Join(err, i.Client.Close())
	if taken == nil {
		return errors.Join(err, i.forget())
	}
	return errors.Join(err, dropSnapshot(env, meta, taken))
}

// forget removes the volume, which no other client has ever opened.
func (i *ImportRun) forget() error {
	ctx, cancel := context.WithTimeout(context.Background(), cleanTime)
	defer cancel()
	_, err := i.Meta.Remove(ctx, &metapb.RemoveRequest{Path: i.Path})
	return i.Explain("remove "+i.Path[1:], err)
}

// warnOfPartitions warns if a raw image is smaller than its partition table says. That may be
// intended.
func warnOfPartitions(env *cmdutil.Env, file string, has int64) {
	f, err := os.Open(file)
	if err != nil {
		return // it could be read before
	}
	defer f.Close()
	if should, err := image.DiskSize(f); err == nil && should > has {
		fmt.Fprintf(env.Err, "warning: %s has %s, and its partitions are those of a disk of %s: was a copy or a download cut short?\n", file, size.Format(uint64(has)), size.Format(uint64(should)))
	}
}

// Abandoned removes a volume that a conversion was filling, if that conversion has ended. While it
// runs, it has the volume open, and the metadata servers refuse the removal.
func (i *ImportRun) Abandoned(ctx context.Context, f *metapb.FileInfo) (removed bool, err error) {
	if !bytes.HasPrefix(f.GetIncoming().GetSnapshot(), []byte(ConversionPrefix)) {
		return false, nil
	}
	_, err = i.Meta.Remove(ctx, &metapb.RemoveRequest{Path: i.Path, Identity: f.GetIdentity()})
	return err == nil, i.Explain("replace what an earlier convert has left of "+i.Path[1:], err)
}
