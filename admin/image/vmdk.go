package image

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"pstorage/internal/smallfile"
)

// descriptorMark begins the text that describes a VMDK, in a file of its own or within the image.
const descriptorMark = "# Disk DescriptorFile"

// ErrElsewhere means that an image refers to files in other directories.
var ErrElsewhere = errors.New("refers to a file in another directory")

// errExtent explains why the tool refuses a VMDK without a description.
var errExtent = errors.New("the file is only one extent of a VMDK image; convert its descriptor, the .vmdk file without -s001 or -delta in its name")

// descriptor is the description of a VMDK.
type descriptor struct {
	extents []extent
	parent  string // the image that this one is based on
	differs bool   // it is based on another image
	apart   bool   // the description has a file of its own

	id, parentID string // change with the contents of this image and of its parent
	text         string // in UTF-8
	foreign      bool   // the tool would not find the files under the names in the original text
}

// extent is a part of a disk, in a file.
type extent struct {
	sectors uint64
	kind    string // FLAT: plain contents; SPARSE: with tables; and others
	file    string
	offset  uint64 // in sectors
}

var extentLine = regexp.MustCompile(`(?i)^(?:RW|RDONLY|NOACCESS)\s+(\d+)\s+(\w+)\s*(?:"([^"]*)")?\s*(\d*)`)

func parseDescriptor(text string) (d descriptor) {
	d.text = text
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if m := extentLine.FindStringSubmatch(line); m != nil {
			e := extent{kind: m[2], file: m[3]}
			e.sectors, _ = strconv.ParseUint(m[1], 10, 64)
			e.offset, _ = strconv.ParseUint(m[4], 10, 64) // without a number it is 0
			d.extents = append(d.extents, e)
		}
		name, value, _ := strings.Cut(line, "=")
		switch name, value = strings.TrimSpace(name), strings.Trim(value, "\" \t"); {
		case strings.EqualFold(name, "CID"):
			d.id = value
		case strings.EqualFold(name, "parentCID"):
			d.parentID = value
			d.differs = value != "" && !strings.EqualFold(value, "ffffffff")
		case strings.EqualFold(name, "parentFileNameHint"):
			d.parent = value
		}
	}
	return d
}

// size adds up the extents.
func (d descriptor) size() (size uint64) {
	for _, e := range d.extents {
		size = min(size+min(e.sectors, maxSectors)*sector, maxSectors*sector)
	}
	return size
}

// checkReadAs fails unless the tool has understood a description. It silently skips the extents and
// spellings that it does not know, and repeats an extent that follows a blank line.
func (d descriptor) checkReadAs(i info) error {
	same := func(e extent, seen info) bool {
		return e.file == filepath.Base(seen.File) && e.sectors*sector <= uint64(seen.Size)
	}
	err := checkSeen(d.size(), i.Size)
	if err == nil && (d.differs && i.Backing == "" || d.apart && !slices.EqualFunc(d.extents, i.Specific.Data.Extents, same)) {
		err = fmt.Errorf("%w: it would skip or repeat extents, or ignore the parent; remove any blank lines before extents, or export the disk again", ErrMisread)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", i.File, err)
	}
	return nil
}

// Constants of the header of a VMDK with tables (VMware's Virtual Disk Format 5.0).
const (
	streamVMDK      = 1 << 16   // the data is compressed in pieces, each with its length
	tablesLast      = 1<<64 - 1 // the position of the tables is at the end, where qemu-img looks for it
	maxPerTable     = 512
	descriptionMost = 1 << 20
)

// embedded returns the position and the text of the description within an image. Both are empty if
// the file has none.
func (c imageFile) embedded() (at int64, text []byte, err error) {
	h, err := c.read(0, 80)
	if err != nil || string(h[:4]) != "KDMV" {
		return 0, nil, err
	}
	first, n := binary.LittleEndian.Uint64(h[28:])*sector, binary.LittleEndian.Uint64(h[36:])*sector
	if first == 0 || n > descriptionMost {
		return 0, nil, nil
	}
	text, err = c.read(first, n)
	return int64(first), text, err
}

func checkVMDK(c imageFile) error {
	h, err := readSome(c, 0, 80)
	switch {
	case err != nil:
		return err
	case bytes.Contains(h, []byte(descriptorMark)):
		return nil // its extents are checked separately
	case len(h) < 80:
		return c.holds(0, 80)
	case string(h[:4]) == "COWD":
		return checkCOWD(c)
	case string(h[:4]) != "KDMV":
		return nil // the tool refuses it
	}
	word := func(at int) uint64 { return binary.LittleEndian.Uint64(h[at:]) }
	disk, grain, perTable, tables := word(12), word(20), uint64(binary.LittleEndian.Uint32(h[44:])), word(56)
	if tables == tablesLast || disk == 0 || grain == 0 || perTable == 0 || perTable > maxPerTable {
		return nil // the tool finds the tables, or refuses the image
	}
	compressed := binary.LittleEndian.Uint32(h[8:])&streamVMDK != 0
	return c.entries(tables*sector, (disk-1)/grain/perTable+1, func(i uint64, table uint32) error {
		if table == 0 {
			return nil
		}
		return c.entries(uint64(table)*sector, perTable, func(j uint64, at uint32) error {
			before := (i*perTable + j) * grain
			switch {
			case at <= 1 || before >= disk: // no data, or zeros
				return nil
			case compressed:
				return c.marked(uint64(at) * sector)
			}
			return c.holds(uint64(at)*sector, min(grain, disk-before)*sector)
		})
	})
}

// marked checks a compressed piece. It begins with its position on the disk and its length.
func (c imageFile) marked(at uint64) error {
	mark, err := c.read(at, 12)
	if err != nil {
		return err
	}
	return c.holds(at+12, uint64(binary.LittleEndian.Uint32(mark[8:])))
}

// describe reads the description of an image, if the image is a VMDK.
func describe(file string) (d descriptor, err error) {
	c, f, err := openImageFile(file)
	if err != nil {
		return d, err
	}
	defer f.Close()
	return c.descriptor()
}

// descriptor reads the description of a VMDK. Like the tool, it takes a file without a known header
// for a description, and follows the embedded description of an image without a capacity.
func (c imageFile) descriptor() (d descriptor, err error) {
	text, err := readSome(c, 0, int64(min(c.size, descriptionMost)))
	apart, typed := true, ""
	switch {
	case err != nil:
		return d, err
	case bytes.HasPrefix(text, []byte("COWD")):
		return d, nil
	case bytes.HasPrefix(text, []byte("KDMV")):
		apart = len(text) >= 20 && binary.LittleEndian.Uint64(text[12:]) == 0
		_, text, err = c.embedded()
		typed = string(text)
	default:
		typed = smallfile.Text(text)
	}
	d = parseDescriptor(toUTF8(strings.TrimRight(typed, "\x00")))
	d.apart = apart
	d.foreign = d.text != string(bytes.TrimRight(text, "\x00")) && (apart || d.differs)
	return d, err
}

// maxParents limits the length of a chain of images.
const maxParents = 64

// descriptors has the descriptions that were checked, by file.
type descriptors map[string]descriptor

// load returns the description of a VMDK, which it reads and checks only once. depth is the number
// of images that are based on it.
func (known descriptors) load(file string, depth int) (d descriptor, err error) {
	if d, found := known[file]; found {
		return d, nil
	}
	if d, err = describe(file); err == nil {
		err = d.findParent(file)
	}
	if err == nil {
		err = known.checkFiles(d, file, depth)
	}
	if err == nil {
		known[file] = d
	}
	return d, err
}

// checkFiles checks that the files to which a VMDK refers, and those on which it is based, lie in
// its directory, and that its extents are complete. Otherwise it could refer to any file of the
// host, and the missing part of an extent would read as zeros.
func (known descriptors) checkFiles(d descriptor, file string, depth int) error {
	for _, e := range d.extents {
		if e.file == "" || !d.apart {
			continue // zeros, or the file itself, which may have been renamed
		}
		if elsewhere(e.file) {
			return fmt.Errorf("%s %w, %s; move that file next to the descriptor, and edit the descriptor to remove the path", file, ErrElsewhere, e.file)
		}
		if err := e.checkComplete(filepath.Join(filepath.Dir(file), e.file)); errors.Is(err, os.ErrNotExist) && !utf8.ValidString(e.file) {
			return fmt.Errorf("%w; the encoding of %s is unknown, so convert it to UTF-8", err, file)
		} else if err != nil {
			return err
		}
	}
	switch {
	case !d.differs:
		return nil
	case d.parent == "" || depth >= maxParents:
		return fmt.Errorf("%s: %w", file, ErrParent)
	}
	parent, err := known.load(filepath.Join(filepath.Dir(file), d.parent), depth+1)
	if err == nil && parent.id != "" && !d.isBasedOn(parent) {
		return fmt.Errorf("%s: its parent %w", file, d.wrongParent(d.parent, parent))
	}
	return err
}

func elsewhere(name string) bool {
	return name != filepath.Base(name) || strings.ContainsRune(name, ':')
}

// checkComplete checks that a file has all data of an extent.
func (e extent) checkComplete(file string) error {
	c, f, err := openImageFile(file)
	if err != nil {
		return fmt.Errorf("the descriptor refers to a separate data file: %w", err)
	}
	defer f.Close()
	switch e.kind {
	case "SPARSE", "VMFSSPARSE":
		err = cmp.Or(checkVMDK(c), e.checkCapacity(c))
	case "SESPARSE":
		err = checkSESparse(c)
	case "FLAT", "VMFS":
		err = c.holds(e.offset*sector, e.sectors*sector)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

// checkCapacity fails if a sparse extent has another size than its line. The tool goes by the
// header, and would shift the extents that follow.
func (e extent) checkCapacity(c imageFile) error {
	h, err := c.read(0, 20)
	if err != nil || string(h[:4]) != "KDMV" {
		return err
	}
	if has := binary.LittleEndian.Uint64(h[12:]); has != e.sectors {
		return fmt.Errorf("%w: the extent has %d sectors, but the descriptor states %d", ErrDamaged, has, e.sectors)
	}
	return nil
}

// renameExtent changes the name of an image in its own description, from the one that it was
// written under to its final one.
func renameExtent(file, name string) error {
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	at, text, err := imageFile{f, uint64(info.Size())}.embedded()
	if err != nil || len(text) == 0 {
		return err
	}
	renamed := bytes.Replace(bytes.TrimRight(text, "\x00"), []byte(`"`+filepath.Base(file)+`"`), []byte(`"`+name+`"`), 1)
	if len(renamed) > len(text) {
		return fmt.Errorf("%s: the descriptor is too small to hold the name %s", file, name)
	}
	_, err = f.WriteAt(append(renamed, make([]byte, len(text)-len(renamed))...), at)
	return errors.Join(err, f.Close())
}
