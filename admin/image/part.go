package image

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

// ErrNotAlone means that an image from a stream or an archive refers to other files.
var ErrNotAlone = errors.New("the image refers to other files; put all of them in one directory and convert it from there")

// Part is an image in a range of an open file: a member of an archive, or a stream that was stored.
// It never has access to other files, so a download cannot copy files of this host into a volume.
type Part struct {
	File         *os.File
	Offset, Size int64 // the offset is a multiple of the sector size
}

// Reader returns a reader of the image's file.
func (p Part) Reader() *io.SectionReader { return io.NewSectionReader(p.File, p.Offset, p.Size) }

// name returns the tool's name for the part, which it gets as descriptor 4.
func (p Part) name(f Format) string {
	return fmt.Sprintf(`json:{"driver":%q,"backing":null,"file":{"driver":"raw","offset":%d,"size":%d,`+
		`"file":{"driver":"file","filename":"/proc/self/fd/4"}}}`, f.Tool, p.Offset, roundToSector(p.Size))
}

// Inspect checks that the image is complete and self-contained, and returns the size of its disk.
func (p Part) Inspect(ctx context.Context, f Format) (int64, error) {
	if !f.NeedsTool() {
		disk, err := p.Disk(f)
		if err != nil {
			return 0, err
		}
		return disk.Size(), nil
	}
	r := contextReader{p.Reader(), ctx}
	c := imageFile{r, uint64(p.Size)}
	d, err := checkAlone(c, f)
	if err != nil {
		return 0, err
	}
	if err := CheckComplete(r, p.Size, f.Name); err != nil {
		return 0, err
	}
	files := []*os.File{nil, p.File}
	out, err := run(ctx, files, "info", "--output=json", "-f", f.Tool, p.name(f))
	if errors.Is(err, ErrNoTool) || ctx.Err() != nil {
		return 0, errors.Join(err, ctx.Err())
	} else if err != nil {
		return 0, fmt.Errorf("%w or truncated: %w", ErrDamaged, withoutPartName(err, p.name(f)))
	}
	var i info
	if err := json.Unmarshal(out, &i); err != nil || i.Size <= 0 {
		return 0, fmt.Errorf("%w: its disk has no size", ErrDamaged)
	}
	if err = cmp.Or(checkSeen(d.size(), i.Size), checkSize(c, f.Name, i.Size)); err == nil && f.Name == "qcow2" && !i.Dirty {
		err = consistent(ctx, files, p.name(f))
	}
	return i.Size, err
}

func withoutPartName(err error, name string) error {
	return errors.New(strings.ReplaceAll(err.Error(), "'"+name+"'", "it"))
}

// checkAlone checks that an image has the format, and needs no other file. The tool would open some
// of them as soon as it opens the image. It returns the description of a VMDK.
func checkAlone(c imageFile, f Format) (d descriptor, _ error) {
	kind, err := Identify(c, int64(c.size))
	switch {
	case err != nil:
		return d, err
	case kind.Format != f.Name:
		return d, fmt.Errorf("%w, or its format is not %s", ErrDamaged, f.Name)
	case kind.Parent:
		return d, ErrParent
	}
	h, err := c.read(0, 80)
	if err != nil {
		return d, err
	}
	switch be := binary.BigEndian; f.Name {
	case "qcow2":
		hasDataFile := be.Uint32(h[4:]) > 2 && be.Uint64(h[72:])&externalQcow2 != 0
		if hasBackingFile := be.Uint64(h[8:]) != 0; hasBackingFile || hasDataFile {
			return d, ErrNotAlone
		}
	case "vmdk":
		d, err := c.descriptor()
		if err == nil && (string(h[:4]) != "KDMV" || d.apart || d.differs || d.parent != "" || len(d.extents) > 1) {
			return d, ErrNotAlone
		}
		return d, err
	}
	return d, nil
}

// Read copies the image to the disk that is served on the connection. The disk must hold zeros.
func (p Part) Read(ctx context.Context, f Format, disk *os.File) error {
	return read(ctx, []*os.File{disk, p.File}, p.name(f), f)
}
