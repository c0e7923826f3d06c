package admin

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"pstorage/admin/image"
	"pstorage/admin/image/ova"
	"pstorage/admin/size"
	"pstorage/backup"
	"pstorage/blockstore/block"
)

// ovaDisk is a disk of an OVA file that has been checked.
type ovaDisk struct {
	ova.Image // without a file: the disk is blank
	name, to  string
	size      int64
	device    block.Device
}

func (t *conversion) convertOVAFile(ctx context.Context, file, to string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	length, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	return t.convertOVA(ctx, file, image.Part{File: f, Size: length}, to)
}

// convertOVA checks all selected disks before it creates the first volume.
func (t *conversion) convertOVA(ctx context.Context, name string, file image.Part, to string) error {
	archive, err := ova.Open(ctx, file)
	if err != nil {
		return sourceError(name, err)
	}
	defer archive.Close()
	selected := archive.Disks
	switch n := len(selected); {
	case t.o.Disk > n:
		return Errorf(Invalid, "%s has no disk %d; its last disk is number %d", name, t.o.Disk, n)
	case t.o.Disk > 0:
		selected = selected[t.o.Disk-1 : t.o.Disk]
	case n > 1 && !strings.HasPrefix(to, VolumePrefix):
		return Errorf(Invalid, "%s has %d disks; select one with --disk", name, n)
	}
	disks := make([]ovaDisk, len(selected))
	for i, d := range selected {
		if d.Err != nil {
			return sourceError(name, d.Err)
		}
		disks[i] = ovaDisk{name: "a blank disk", to: to, size: d.Capacity}
		if len(selected) > 1 {
			disks[i].to = fmt.Sprintf("%s-disk%d", to, i+1)
		}
		if err := t.checkOVADisk(ctx, archive, d, &disks[i]); err != nil {
			return sourceError(name+": "+disks[i].name, err)
		}
	}
	if err := t.createOVADisks(ctx, disks, 0); err != nil || len(disks) == 1 {
		return err
	}
	for _, d := range disks {
		t.notify(Info, "created %s (%s) from %s", strings.TrimPrefix(d.to, VolumePrefix), size.Format(uint64(d.size)), d.name)
	}
	return nil
}

func (t *conversion) checkOVADisk(ctx context.Context, archive *ova.Archive, d ova.Disk, disk *ovaDisk) (err error) {
	if d.File == "" {
		return nil
	}
	disk.name = fmt.Sprintf("%q", d.File)
	if disk.Image, err = archive.Image(ctx, d); err != nil {
		return err
	}
	has, err := disk.Inspect(ctx, disk.Format)
	if err == nil && !disk.Verified {
		t.notify(Warning, "the OVA file has no checksum for %s, so corruption may go unnoticed", disk.name)
	}
	disk.size = max(disk.size, has)
	return err
}

// createOVADisks creates the disks from next on, and then fills all. Each stays incomplete while
// the later ones are created and filled, so that a failure removes them all.
func (t *conversion) createOVADisks(ctx context.Context, disks []ovaDisk, next int) error {
	if next < len(disks) {
		return t.newDisk(ctx, disks[next].to, disks[next].size, func(device block.Device) error {
			disks[next].device = device
			return t.createOVADisks(ctx, disks, next+1)
		})
	}
	for _, d := range disks {
		if d.File == nil {
			continue
		}
		if err := readPart(ctx, d.Part, d.Format, d.device); err != nil {
			return sourceError(d.name, err)
		}
		if err := backup.Flush(d.device); err != nil {
			return err
		}
	}
	return nil
}
