package admin

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"pstorage/admin/image"
	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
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
	if result, small, err := r.restoreSmallFile(ctx, name, file, o.Cluster); small || err != nil {
		return result, backupError(err)
	}
	b, err := r.catalog().FindReadable(ctx, name, o.Cluster)
	if err != nil {
		return views.Restored{}, backupError(err)
	}
	progress := BackupProgress{Volume: b.Volume, Count: 1, Size: b.Size}.reporter(o.Progress)
	t := &conversion{transfer: &transfer{options: TransferOptions{Progress: func(position, _ int64) { progress(position) }}}}
	err = t.newImage(file, func(partial *os.File) error {
		if m, _ := backupops.MetadataOf(b); format.Name == image.Raw || m.IsFile && o.Format == "" { // a file is already in its format
			return r.catalog().WriteRaw(ctx, b, partial, progress)
		}
		source := &failureRecorder{Device: r.repo.Device(b)}
		defer source.Close()
		err := t.writeImage(ctx, source, partial, file, format)
		if cause := source.failure.Load(); err != nil && cause != nil {
			return *cause
		}
		return err
	})
	if errors.Is(err, repo.ErrDamaged) {
		err = fmt.Errorf("%w; restore another backup, or add --salvage to restore what is readable", err)
	}
	if err != nil {
		return views.Restored{}, fmt.Errorf("cannot restore %s: %w", backupops.Name(b), backupError(err))
	}
	return views.Restored{Backup: backupops.View(b), File: file}, nil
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
	b, err := r.catalog().FindReadable(ctx, name, cluster)
	if err != nil {
		return nil, backupError(err)
	}
	info := block.VolumeInfo{Name: views.Printable(b.Volume), Size: b.Size, ID: b.ID, ReadOnly: true}
	return &BackupDisk{backupops.View(b), info, r.repo.Device(b)}, nil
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
