package image

// A VMDK names its files in the encoding and with the paths of the host that wrote it. The tool
// understands neither, so it gets corrected descriptors in a temporary directory, with links to
// the data. The user's files are not changed.

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/htmlindex"
)

var (
	// VMware calls the Korean code page windows-949-2000.
	encodingLine = regexp.MustCompile(`(?im)^\s*encoding\s*=\s*"?([\w-]+?)(?:-2000)?"?\s*$`)
	parentLine   = regexp.MustCompile(`(?im)^[ \t]*parentFileNameHint.*$`)
)

// toUTF8 converts a descriptor from the encoding that it names. An editor that saves UTF-8 leaves
// that name, so valid UTF-8 is not converted.
func toUTF8(text string) string {
	name := encodingLine.FindStringSubmatch(text)
	if name == nil || utf8.ValidString(text) {
		return text
	}
	if encoding, err := htmlindex.Get(name[1]); err == nil {
		if decoded, err := encoding.NewDecoder().String(text); err == nil {
			return decoded
		}
	}
	return text
}

// findParent replaces the path of a parent by the name of its copy next to the image. Different
// guests have disks of the same name, so the content ID must match.
func (d *descriptor) findParent(file string) error {
	name := d.parent[strings.LastIndexAny(d.parent, `/\:`)+1:]
	if !d.differs || name == d.parent {
		return nil
	}
	name = spelling(filepath.Dir(file), name)
	beside := filepath.Join(filepath.Dir(file), name)
	parent, err := describe(beside)
	switch {
	case beside == file:
		return fmt.Errorf("%s %w, %s; copy that image next to it, and rename this one", file, ErrElsewhere, d.parent)
	case errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("%s %w, %s; copy that image and its data files next to it", file, ErrElsewhere, d.parent)
	case err != nil:
		return fmt.Errorf("%s %w, %s: %w", file, ErrElsewhere, d.parent, err)
	case parent.id == "" || !d.isBasedOn(parent):
		return fmt.Errorf("%s %w, %s, and %w", file, ErrElsewhere, d.parent, d.wrongParent(beside, parent))
	}
	d.parent, d.foreign = name, true
	return nil
}

func (d descriptor) wrongParent(file string, parent descriptor) error {
	return fmt.Errorf("%s is a different or modified disk (its CID is %q instead of %q); copy the right one there", file, parent.id, d.parentID)
}

func (d descriptor) isBasedOn(parent descriptor) bool {
	return strings.EqualFold(strings.TrimLeft(parent.id, "0"), strings.TrimLeft(d.parentID, "0"))
}

// spelling returns the name under which a directory has a file. Windows ignores case.
func spelling(dir, name string) string {
	entries, _ := os.ReadDir(dir) // the caller cannot open the file then
	found := name
	for _, e := range entries {
		if e.Name() == name {
			return name
		} else if strings.EqualFold(e.Name(), name) {
			found = e.Name()
		}
	}
	return found
}

// staging is an image as the tool must see it.
type staging struct {
	file      string
	dir, from string // the temporary directory and the one that it stands for; empty if none is needed
}

// stage checks the descriptors of an image, and corrects them if necessary.
func stage(file string, f Format) (known descriptors, s staging, err error) {
	known, s = descriptors{}, staging{file: file}
	if f.Name != "vmdk" {
		return known, s, nil
	}
	if _, err := known.load(file, 0); err != nil || !known.anyForeign() {
		return known, s, err
	}
	if s.dir, err = os.MkdirTemp("", "pstorage-vmdk-"); err != nil {
		return nil, s, err
	}
	s.from, s.file = filepath.Dir(file), filepath.Join(s.dir, filepath.Base(file))
	for name, d := range known {
		if err := s.add(filepath.Base(name), d); err != nil {
			s.remove()
			return nil, s, err
		}
	}
	return known, s, nil
}

func (known descriptors) anyForeign() bool {
	for _, d := range known {
		if d.foreign {
			return true
		}
	}
	return false
}

// add adds one image of the chain.
func (s staging) add(name string, d descriptor) error {
	link := func(name, as string) error {
		if err := os.Symlink(filepath.Join(s.from, name), filepath.Join(s.dir, as)); !errors.Is(err, os.ErrExist) {
			return err
		}
		return nil // several extents can be in one file
	}
	hint := `parentFileNameHint="` + d.parent + `"`
	text := parentLine.ReplaceAllLiteralString(d.text, hint)
	var err error
	if d.apart {
		for _, e := range d.extents {
			if e.file != "" && e.file != name {
				err = errors.Join(err, link(e.file, e.file))
			}
		}
	} else if d.foreign { // as an extent, the image is read without its embedded descriptor
		text = fmt.Sprintf("%s\nversion=1\nCID=%s\nparentCID=%s\ncreateType=\"twoGbMaxExtentSparse\"\n%s\nRW %d SPARSE \"%s.data\"\n",
			descriptorMark, d.id, d.parentID, hint, d.size()/sector, name)
		err = link(name, name+".data")
	}
	if err != nil || !d.foreign {
		return errors.Join(err, link(name, name))
	}
	f, err := os.OpenFile(filepath.Join(s.dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600) // never through a link
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// original returns the user's file for one that the tool has named.
func (s staging) original(file string) string {
	if s.dir == "" {
		return file
	}
	return filepath.Join(s.from, filepath.Base(file))
}

func (s staging) remove() { _ = os.RemoveAll(s.dir) } // it has only links and descriptors
