package admin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/google/uuid"

	"pstorage/admin/image"
	"pstorage/admin/internal/backupops"
	"pstorage/admin/size"
	"pstorage/backup"
	"pstorage/backup/stream"
	"pstorage/blockstore/block"
	"pstorage/internal/opendir"
	"pstorage/meta/metapb"
)

// imageError gives an error of package image its code.
func imageError(err error) error {
	switch {
	case errors.Is(err, image.ErrNoTool), errors.Is(err, image.ErrFormat):
		return &Error{Invalid, err}
	case errors.Is(err, image.ErrInUse):
		return &Error{Refused, err}
	}
	return err
}

// writeImage writes a disk to an image file that will later be renamed to inTheEnd.
func (t *conversion) writeImage(ctx context.Context, source block.Device, file *os.File, inTheEnd string, format image.Format) error {
	if format.Name == image.Raw {
		return writeRaw(ctx, t.watch(source), file)
	}
	err := image.Serve(ctx, t.watch(source), true, func(disk *os.File) error { return imageError(image.Write(ctx, disk, file.Name(), inTheEnd, format)) })
	if err != nil {
		return err
	}
	// qemu-img opens the file by its name. Every format has a header.
	info, err := file.Stat()
	if err == nil && info.Size() == 0 {
		return fmt.Errorf("cannot write %s: %w", inTheEnd, opendir.ErrMoved)
	}
	return err
}

func writeRaw(ctx context.Context, source block.Device, file *os.File) error {
	return backupops.FillRawFile(file, source.Size(), func(f *os.File) error { return copyDisk(ctx, f, deviceFile{source}) })
}

// convertDirectly creates a volume or a ploop disk from a file or device that needs no tool.
func (t *conversion) convertDirectly(ctx context.Context, file string, format image.Format, to string) error {
	raw, err := image.OpenRaw(file)
	if err != nil {
		return imageError(err)
	}
	defer raw.Part.File.Close()
	from, err := raw.Part.Disk(format)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	if format.Name == image.Raw {
		t.warnOfPartitionsIn(file, raw.Part.File, raw.Size())
	}
	return t.newDisk(ctx, to, from.Size(), func(disk block.Device) error { return copyDisk(ctx, deviceFile{disk}, from) })
}

// newImage has write fill an empty file, which gets its name when it is complete.
func (t *conversion) newImage(file string, write func(unfinished *os.File) error) error {
	if _, err := os.Lstat(file); err == nil {
		return Errorf(Exists, "%s already exists", file)
	}
	f, err := claimPartial(file + partialSuffix)
	if err != nil {
		return err
	}
	defer f.Close()
	path, err := filepath.Abs(f.Name())
	if err == nil {
		err = t.track(TempResource{File: path})
	}
	if err == nil {
		err = f.Truncate(0) // a killed command may have left other data
	}
	if err == nil {
		err = write(f)
	}
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		return publishFile(f, file)
	}
	if isStill(f.Name(), f) {
		err = errors.Join(err, os.Remove(f.Name()))
	}
	return err
}

// conversionPrefix begins the ids of imports that cannot be resumed, because only the command that
// began them knows their source.
const conversionPrefix = "convert\x00"

// readImage copies an image file to a disk that reads as zeros.
func readImage(ctx context.Context, file string, format image.Format, to block.Device) error {
	return image.Serve(ctx, to, false, func(disk *os.File) error { return imageError(image.Read(ctx, file, format, disk)) })
}

// inspect returns the size of an image's disk, and says what is special about the file.
func (t *conversion) inspect(ctx context.Context, file string, format image.Format) (int64, error) {
	has, names, err := image.Inspect(ctx, file, format)
	if err != nil {
		return 0, imageError(err)
	}
	for _, name := range names {
		t.noteBacking(file, name)
	}
	return has, nil
}

// noteBacking reports a backing file. It may be shorter than its image, so only the partitions show
// whether a raw one is truncated.
func (t *conversion) noteBacking(file, backing string) {
	t.notify(Info, "%s has the backing file %s, which will also be read", file, backing)
	f, err := os.Open(backing)
	if err != nil { // it is on the network
		return
	}
	defer f.Close()
	if length, err := f.Seek(0, io.SeekEnd); err == nil {
		t.warnOfPartitionsIn(backing, f, length)
	}
}

// newVolume makes a volume that fill fills, as an import whose source only this command knows. No
// client can open the volume before the import has ended. If the import fails, the volume is
// removed.
func (t *conversion) newVolume(ctx context.Context, path string, has int64, fill func(block.Device) error) (err error) {
	id := stream.ID(uuid.New())
	copy(id[:], conversionPrefix)
	has = wholeSectors(has)
	i := &importRun{transfer: t.transfer, path: path, attributes: t.attributes, image: true, header: stream.Header{Snapshot: id, Size: has}}
	if i.blocks, err = t.BlockClient(); err != nil {
		return err
	}
	if err := t.track(TempResource{Volume: path, Import: id[:]}); err != nil {
		return errors.Join(err, i.blocks.Close())
	}
	if _, err := i.prepare(ctx); err != nil {
		err = errors.Join(err, i.blocks.Close())
		if i.created {
			err = errors.Join(err, i.forget())
		}
		return err
	}
	err = fill(i.device(ctx))
	var taken *metapb.Snapshot
	if err == nil {
		err = backup.Flush(i.volume)
	}
	if err == nil {
		taken, err = i.finish()
	}
	err = errors.Join(err, i.blocks.Close())
	if taken == nil {
		return errors.Join(err, i.forget())
	}
	return errors.Join(err, t.dropSnapshot(taken.GetId()))
}

// forget removes the volume, which no other client has ever opened.
func (i *importRun) forget() error {
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	_, err := callMeta(ctx, i.Client, metapb.MetaClient.Remove, &metapb.RemoveRequest{Path: i.path})
	return i.Explain("remove "+i.path[1:], err)
}

// warnOfPartitionsIn warns if a raw image is smaller than its partition table says. That may be
// intended.
func (t *conversion) warnOfPartitionsIn(file string, f io.ReaderAt, has int64) {
	if should, err := image.DiskSize(f); err == nil && should > has {
		t.notify(Warning, "%s may be truncated: its size is %s, but its partition table describes a disk of %s",
			file, size.Format(uint64(has)), size.Format(uint64(should)))
	}
}

// removeAbandoned removes a volume that a conversion was filling, if that conversion has ended.
// While it runs, it has the volume open, and the metadata servers refuse the removal.
func (i *importRun) removeAbandoned(ctx context.Context, f *metapb.FileInfo) (removed bool, err error) {
	if !bytes.HasPrefix(f.GetIncoming().GetSnapshot(), []byte(conversionPrefix)) {
		return false, nil
	}
	_, err = callMeta(ctx, i.Client, metapb.MetaClient.Remove, &metapb.RemoveRequest{Path: i.path, Identity: f.GetIdentity()})
	return err == nil, i.Explain("remove the incomplete volume "+i.path[1:], err)
}
