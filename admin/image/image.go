// Package image handles image files of disks. It knows which format a file's name stands for and
// which one its content shows, and whether the file is complete. qemu-img reads and writes the
// contents.
//
// # DESIGN
//
// An image is read in the format that its name or its user says, never in one that was detected in
// its content: the author of a file could make it look like a format that can refer to other files
// of the host. The detected format (Identify) only serves to refuse a file whose content is
// something else than its name says. An image from a stream or an archive (Part) may not refer to
// other files at all.
//
// qemu-img reads data behind the end of a file as zeros. So if a download was cut short, data would
// silently be missing. Therefore Inspect first follows the tables of an image, and checks that all
// data to which they point lies within the file. Only after that are the numbers in the tables
// trusted. It also refuses an image of whose disk qemu-img sees less than the image states.
//
// Plain functions; no goroutines, no locks.
package image

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"pstorage/admin/views"
)

// Format is a format in which images are read and written.
type Format struct {
	Name    string // for people
	Tool    string // for qemu-img
	options string // for new images
	endings []string
}

// Raw is the name of the format that has the plain contents of a disk.
const Raw = "raw"

// OVA is the name of the format of archives with several images. Package ova reads them.
const OVA = "ova"

// formats are all supported formats. The first one is used for files whose names say nothing.
var formats = []Format{
	{Name: Raw, Tool: "raw"},
	{Name: "qcow2", Tool: "qcow2", endings: []string{".qcow2"}},
	{Name: "ploop", Tool: "parallels", endings: []string{".hds", ".ploop"}},
	{Name: "vmdk", Tool: "vmdk", endings: []string{".vmdk"}},
	{Name: "vhd", Tool: "vpc", options: "force_size=on", endings: []string{".vhd"}}, // otherwise the disk becomes slightly larger
	{Name: "vhdx", Tool: "vhdx", endings: []string{".vhdx"}},
	{Name: "vdi", Tool: "vdi", endings: []string{".vdi"}},
	{Name: OVA, Tool: OVA, endings: []string{".ova"}},
}

// flatExtent ends the name of a raw file that belongs to a .vmdk file with its description.
const flatExtent = "-flat.vmdk"

// unsupported are the endings of files that contain an image but are none themselves, and of image
// formats that are not supported.
var unsupported = []string{
	".gz", ".tgz", ".xz", ".txz", ".bz2", ".zst", ".lz4", ".lzo", ".lzma", ".lz", ".z", ".zip", ".7z", ".rar", ".tar", ".ovf",
	".qcow", ".qed", ".vma", ".dmg", ".wim", ".avhd", ".avhdx", ".e01", ".sparseimage",
}

// Errors that a caller may treat differently.
var (
	ErrFormat = errors.New("unknown format")
	ErrOther  = errors.New("not a supported disk image")
)

// Names returns the names of the formats.
func Names() []string {
	return views.Map(formats, func(f Format) string { return f.Name })
}

// Named returns the format with a name, which may be that of qemu-img.
func Named(name string) (Format, error) {
	for _, f := range formats {
		if strings.EqualFold(name, f.Name) || strings.EqualFold(name, f.Tool) {
			return f, nil
		}
	}
	return Format{}, fmt.Errorf("%w %q: must be one of %s", ErrFormat, name, strings.Join(Names(), ", "))
}

// Of returns the format for which a file's name stands.
func Of(file string) (Format, error) {
	name := strings.ToLower(filepath.Base(file))
	ending := filepath.Ext(name)
	if slices.Contains(unsupported, ending) {
		return Format{}, fmt.Errorf("%s: a %s file is %w", file, ending, ErrOther)
	}
	for _, f := range formats {
		if slices.Contains(f.endings, ending) && !strings.HasSuffix(name, flatExtent) {
			return f, nil
		}
	}
	return formats[0], nil
}
