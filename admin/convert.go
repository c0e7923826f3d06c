package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"pstorage/admin/attr"
	"pstorage/admin/image"
	"pstorage/admin/image/source"
	"pstorage/admin/views"
	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
	"pstorage/ploop"
)

// VolumePrefix marks the name of a volume where the name of a file is possible too.
const VolumePrefix = "volume:"

// ConvertOptions are the options of Convert.
type ConvertOptions struct {
	TransferOptions
	Format     string      // of the image file, one of image.Names; empty: by its name
	Attributes attr.Values // of a new volume
	Stdin      io.Reader   // the source named "-"
	Size       int64       // exact length of a pipe or a download, in bytes; 0: not stated
	Disk       int         // the only disk of an OVA file to convert, from 1; 0: all
	// PloopDirectory opens the directory of a ploop disk, given its absolute path. Nil: it is an
	// ordinary directory of this host.
	PloopDirectory func(ctx context.Context, dir string) (ploop.Files, error)
}

// conversion is one run of Convert.
type conversion struct {
	*transfer
	o          ConvertOptions
	attributes *metapb.Attributes
}

// Convert copies a disk to a new one of another kind. Each of the two is a volume (volume:NAME), a
// ploop disk (DiskDescriptor.xml) or an image file, which needs qemu-img unless it is raw or a VHD
// image that is read. The source may be a snapshot (@NAME), an OVA file, a pipe ("-"), or an HTTP
// or NBD URL. Several disks of an OVA file become NAME-disk1, NAME-disk2 and so on. A conversion
// that fails leaves nothing.
func (c *Client) Convert(ctx context.Context, from, to string, o ConvertOptions) (err error) {
	t := &conversion{transfer: &transfer{Client: c, options: o.TransferOptions}, o: o}
	volume, fromVolume := strings.CutPrefix(from, VolumePrefix)
	name, toVolume := strings.CutPrefix(to, VolumePrefix)
	if fromVolume == toVolume && !IsPloopDescriptor(from) && !IsPloopDescriptor(to) {
		return Errorf(Invalid, "one argument must be a volume (volume:NAME) or a ploop disk (DiskDescriptor.xml), and the other must be a file")
	}
	if toVolume {
		if _, err := volumePath(name); err != nil {
			return err
		}
	}
	isStream := !fromVolume && source.IsStream(from)
	if err := o.check(from, to, isStream); err != nil {
		return err
	}
	if t.attributes, err = c.protoAttributes(ctx, o.Attributes); err != nil {
		return err
	}
	switch {
	case isStream:
		return t.convertStream(ctx, from, to)
	case IsPloopDescriptor(from):
		return ploopError(t.readPloop(ctx, from, func(source block.Device) error {
			return t.write(ctx, to, func(use func(block.Device) error) error { return use(source) })
		}))
	case fromVolume:
		return t.write(ctx, to, func(use func(block.Device) error) error { return t.readVolume(ctx, volume, use) })
	}
	t.expected = storedBytes(os.Stat(from))
	format, err := imageFormat(o.Format, from, true)
	if err != nil {
		return err
	}
	switch {
	case format.Name == image.OVA:
		return t.convertOVAFile(ctx, from, to)
	case !format.NeedsTool():
		return t.convertDirectly(ctx, from, format, to)
	}
	size, err := t.inspect(ctx, from, format)
	if err != nil {
		return err
	}
	return t.newDisk(ctx, to, size, func(disk block.Device) error { return readImage(ctx, from, format, disk) })
}

// check refuses options and destinations that do not suit the source.
func (o ConvertOptions) check(from, to string, isStream bool) error {
	toDisk := strings.HasPrefix(to, VolumePrefix) || IsPloopDescriptor(to)
	switch isOVA := strings.EqualFold(cmp.Or(o.Format, source.Extension(from)), image.OVA); {
	case source.IsURL(to):
		return Errorf(Invalid, "the destination cannot be a URL; specify a file or a volume")
	case isStream && !toDisk:
		return Errorf(Invalid, "a pipe or a URL can only be converted to a volume or a ploop disk")
	case o.Size < 0 || o.Size > 0 && !isStream:
		return Errorf(Invalid, "--size applies only to a pipe or a URL, and must be positive")
	case o.Disk < 0 || o.Disk > 0 && !isOVA:
		return Errorf(Invalid, "--disk applies only to an OVA file, whose disks are numbered from 1")
	}
	return nil
}

// write creates a disk of any kind from the source that read opens. It checks an image file first,
// so that no snapshot is taken in vain.
func (t *conversion) write(ctx context.Context, to string, read func(use func(block.Device) error) error) error {
	if strings.HasPrefix(to, VolumePrefix) || IsPloopDescriptor(to) {
		return read(func(source block.Device) error {
			return t.newDisk(ctx, to, source.Size(), func(disk block.Device) error { return copyDisk(ctx, deviceFile{disk}, deviceFile{source}) })
		})
	}
	format, err := imageFormat(t.o.Format, to, false)
	if err != nil {
		return err
	} else if format.Name == image.OVA {
		return Errorf(Invalid, "OVA files can only be read; write a .vmdk file instead")
	}
	return t.newImage(to, func(partial *os.File) error {
		return read(func(source block.Device) error { return t.writeImage(ctx, source, partial, to, format) })
	})
}

// newDisk creates a volume or a ploop disk that fill fills.
func (t *conversion) newDisk(ctx context.Context, to string, size int64, fill func(block.Device) error) error {
	if name, isVolume := strings.CutPrefix(to, VolumePrefix); isVolume {
		return t.newVolume(ctx, NamespacePath(name), size, fill)
	}
	return t.newPloop(ctx, to, size, fill)
}

// readVolume calls use with a snapshot. If none is named, it takes one.
func (t *conversion) readVolume(ctx context.Context, name string, use func(block.Device) error) error {
	return t.withSnapshot(ctx, "convert", name, "", func(found *metapb.Snapshot) error {
		client, err := t.BlockClient()
		if err != nil {
			return err
		}
		defer client.Close()
		source, err := client.OpenSnapshot(ctx, found.GetPath(), views.UUIDText(found.GetId()))
		if err != nil {
			return t.explainSnapshot("convert "+name, err)
		}
		defer source.Close()
		return use(source)
	})
}

func (t *conversion) directory(ctx context.Context, dir string) (ploop.Files, error) {
	dir, err := filepath.Abs(dir)
	if err != nil || t.o.PloopDirectory == nil {
		return ploop.Folder(dir), err
	}
	return t.o.PloopDirectory(ctx, dir)
}

// imageFormat returns the given format, or else the one that the file's name stands for. Without a
// given format, a file to be read must not begin like another format.
func imageFormat(given, file string, read bool) (image.Format, error) {
	if file == "-" {
		return image.Format{}, Errorf(Invalid, "an image cannot be written to a pipe; specify a file, or use export")
	}
	if given != "" {
		return namedFormat(given)
	}
	format, err := image.Of(file)
	switch {
	case read:
		return format, beginsOtherwise(file, format, err)
	case err != nil:
		return format, Errorf(Invalid, "%w; specify the output format with --format", err)
	}
	return format, nil
}

func namedFormat(name string) (image.Format, error) {
	format, err := image.Named(name)
	return format, imageError(err)
}

// beginsOtherwise refuses a file whose content is of another format than its name says. unnamed is
// the error about the name, if the name says nothing.
func beginsOtherwise(file string, format image.Format, unnamed error) error {
	f, err := os.OpenFile(file, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO must not block
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd) // also works for a device
	if err != nil {
		return Errorf(Invalid, "%s is not an image file or a block device", file)
	}
	return checkContent(file, f, size, format, unnamed)
}

// checkContent is beginsOtherwise for an open file.
func checkContent(file string, f io.ReaderAt, size int64, format image.Format, unnamed error) error {
	kind, err := image.Identify(f, size)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", file, err)
	case kind.Format != "" && (kind.Format != format.Name || unnamed != nil):
		return Errorf(Invalid, "%s is %s; use --format %s to read it in that format, or --format raw to copy it unchanged", file, kind.Name, kind.Format)
	case kind.Importable:
		return Errorf(Invalid, "%s is %s, not a disk image; apply it with pstorage import, or use --format raw to copy it unchanged", file, kind.Name)
	case kind.Format == "" && kind.Name != "":
		return Errorf(Invalid, "%s is %s; turn it into a supported disk image first, or use --format raw to copy it unchanged", file, kind.Name)
	case unnamed != nil:
		return Errorf(Invalid, "%w; turn it into a supported disk image first, or use --format raw to copy it unchanged", unnamed)
	}
	return nil
}
