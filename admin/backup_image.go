package admin

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"pstorage/admin/image"
	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/backup/repo"
	"pstorage/blockstore/block"
)

// RestoreFileOptions are the options of RestoreToFile.
type RestoreFileOptions struct {
	Cluster  string               // as in RestoreOptions
	Format   string               // one of image.Names; empty: by the file's name
	Progress func(BackupProgress) // must not block; may be nil
}

// RestoreToFile restores a backup to a new sparse image file, which is FILE.partial until it is
// complete. Formats other than raw need qemu-img.
func (r *Repository) RestoreToFile(ctx context.Context, name, file string, o RestoreFileOptions) (views.Restored, error) {
	if file == "" {
		return views.Restored{}, Errorf(Invalid, "the file name is empty")
	}
	format, err := imageFormat(o.Format, file, false)
	if err != nil {
		return views.Restored{}, err
	}
	b, err := r.findReadable(ctx, name, o.Cluster)
	if err != nil {
		return views.Restored{}, err
	}
	progress := BackupProgress{Volume: b.Volume, Count: 1, Size: b.Size}.reporter(o.Progress)
	t := &conversion{transfer: &transfer{options: TransferOptions{Progress: func(position, _ int64) { progress(position) }}}}
	err = t.newImage(file, func(partial string) error {
		if format.Name == image.Raw {
			return r.writeRaw(ctx, b, partial, progress)
		}
		source := &failureRecorder{Device: r.repo.Device(b)}
		defer source.Close()
		err := t.writeImage(ctx, source, partial, file, format)
		if cause := source.failure.Load(); err != nil && cause != nil {
			return *cause
		}
		return err
	})
	if err != nil {
		return views.Restored{}, fmt.Errorf("cannot restore %s: %w", backupName(b), backupError(err))
	}
	return views.Restored{Backup: backupView(b), File: file}, nil
}

// findReadable is find for a backup whose data is needed.
func (r *Repository) findReadable(ctx context.Context, name, cluster string) (*repo.Backup, error) {
	b, err := r.find(ctx, name, cluster)
	if err != nil {
		return nil, err
	}
	if b.Err != nil {
		return nil, Errorf(Damaged, "cannot read backup %s: %w", name, b.Err)
	}
	if m, _ := metadataOf(b); m.Disk != "" {
		return nil, Errorf(Refused, "backup %s has no data, because that LUN served the ploop disk %s; restore the files of the disk",
			backupName(b), views.Printable(m.Disk))
	}
	return b, nil
}

// writeRaw replaces the contents of a file. Zeros become holes.
func (r *Repository) writeRaw(ctx context.Context, b *repo.Backup, file string, progress func(int64)) (err error) {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_TRUNC, 0) // a killed restore may have left other data
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := f.Truncate(b.Size); err != nil { // fails early if the file system limits the size
		return err
	}
	err = r.repo.Read(ctx, b, 0, func(offset int64, data []byte) error {
		for at, run := range backup.NonZero(data, block.Size) {
			if _, err := f.WriteAt(run, offset+int64(at)); err != nil {
				return err
			}
		}
		progress(offset + int64(len(data)))
		return nil
	})
	if err != nil {
		return err
	}
	return f.Truncate(exactLength(b))
}

// exactLength returns the size of a backup's volume without the padding of its last sector.
func exactLength(b *repo.Backup) int64 {
	m, _ := metadataOf(b) // without metadata, the padding stays
	if length := int64(m.Length); length > 0 && length < b.Size && b.Size-length < block.SectorSize {
		return length
	}
	return b.Size
}

// failureRecorder remembers why the first request failed. NBD passes only an error number on to
// qemu-img.
type failureRecorder struct {
	block.Device
	failure atomic.Pointer[error]
}

// Submit implements block.Device.
func (d *failureRecorder) Submit(batch []*block.Request) {
	for _, r := range batch {
		go func() {
			r.Err = d.record(submitAndWait(d.Device, &block.Request{Op: r.Op, Offset: r.Offset, Length: r.Length, Data: r.Data}))
			block.CompleteAll([]*block.Request{r})
		}()
	}
}

// Extents implements block.Device.
func (d *failureRecorder) Extents(ctx context.Context, offset, length int64, limit int) ([]block.Extent, error) {
	list, err := d.Device.Extents(ctx, offset, length, limit)
	return list, d.record(err)
}

func (d *failureRecorder) record(err error) error {
	if err != nil {
		d.failure.CompareAndSwap(nil, &err)
	}
	return err
}

// BackupDisk is a backup as a read-only disk. It is a block.Catalog with one volume, which is also
// the default volume.
type BackupDisk struct {
	Backup views.Backup
	info   block.VolumeInfo
	device block.Device
}

// OpenDisk opens a backup for random access. The caller closes the disk. For cluster, see
// RestoreOptions.
func (r *Repository) OpenDisk(ctx context.Context, name, cluster string) (*BackupDisk, error) {
	b, err := r.findReadable(ctx, name, cluster)
	if err != nil {
		return nil, err
	}
	info := block.VolumeInfo{Name: views.Printable(b.Volume), Size: b.Size, ID: b.ID, ReadOnly: true}
	return &BackupDisk{backupView(b), info, r.repo.Device(b)}, nil
}

// Name returns the name of the volume in the catalog.
func (d *BackupDisk) Name() string { return d.info.Name }

// List implements block.Catalog.
func (d *BackupDisk) List(context.Context) ([]block.VolumeInfo, error) {
	return []block.VolumeInfo{d.info}, nil
}

// Open implements block.Catalog.
func (d *BackupDisk) Open(_ context.Context, name string) (block.Device, block.VolumeInfo, error) {
	if name != "" && name != d.info.Name {
		return nil, block.VolumeInfo{}, block.ErrNotFound
	}
	return borrowedDevice{d.device}, d.info, nil
}

// Close closes the disk for all its users.
func (d *BackupDisk) Close() error { return d.device.Close() }

// borrowedDevice stays open when one of its users closes it.
type borrowedDevice struct{ block.Device }

// Close implements block.Device.
func (borrowedDevice) Close() error { return nil }
