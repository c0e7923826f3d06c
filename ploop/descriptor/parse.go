package descriptor

import (
	"cmp"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strconv"
)

// Parse reads a descriptor. dir is the absolute path of its directory, or empty: then no image may
// have an absolute path.
func Parse(b []byte, dir string) (*Descriptor, error) {
	if len(b) > MaxLength {
		return nil, invalid("the file is larger than %d MiB", MaxLength>>20)
	}
	b, err := toUTF8(b)
	if err != nil {
		return nil, err
	}
	document, err := parseXML(b)
	if err != nil {
		return nil, err
	}
	root := document.child("")
	if err := checkSupported(root); err != nil {
		return nil, err
	}
	d := &Descriptor{source: b}
	if d.Size, err = root.child("Disk_Parameters").bytes("Disk_size"); err != nil {
		return nil, err
	}
	// The disk can be read without the count, so an invalid one is no error.
	d.Rollbacks, _ = strconv.ParseUint(root.child("Disk_Parameters").text(rollbacksElement), 10, 63)
	storages, err := d.readStorages(root.child("StorageData"), dir)
	if err != nil {
		return nil, err
	}
	if err := d.readStates(root.child("Snapshots"), storages[0].files); err != nil {
		return nil, err
	}
	if err := d.addParts(storages); err != nil {
		return nil, err
	}
	return d, d.Check()
}

// checkSupported refuses disks whose images would be misread.
func checkSupported(root *element) error {
	p := root.child("Disk_Parameters")
	switch padding := p.text("Padding"); {
	case p == nil || root.child("Snapshots") == nil:
		return invalid("Disk_Parameters or Snapshots is missing")
	case root.child("StorageData").child("Volume") != nil:
		return invalid("nested volumes are not supported")
	case isEncrypted(p.child("Encryption")):
		return invalid("encrypted disks are not supported; decrypt the disk with the software that created it")
	case padding != "" && padding != "0":
		return invalid("Padding is %.20q, but only 0 is supported; convert the disk with the software that created it", padding)
	}
	for _, a := range root.Attr {
		if a.Name.Local == "Version" && a.Value != "1.0" {
			return invalid("its version is %.20q, but only 1.0 is supported", a.Value)
		}
	}
	return nil
}

// isEncrypted interprets an Encryption element. Virtuozzo names a key. Parallels names an engine,
// which is all zeros for a disk without encryption.
func isEncrypted(e *element) bool {
	if e.text("KeyId") != "" {
		return true
	}
	if e.text("Engine") == "" {
		return e.text("Data") != ""
	}
	engine, _ := ParseGUID(e.text("Engine"))
	return engine != None
}

// bytes reads a child element that counts sectors. A missing one counts as 0.
func (e *element) bytes(name string) (int64, error) {
	n, err := strconv.ParseInt(cmp.Or(e.text(name), "0"), 10, 64)
	if err != nil || n < 0 || n > 1<<53 {
		return 0, invalid("%s is %.30q, which is not a valid sector count", name, e.text(name))
	}
	return n * sector, nil
}

// storage is a Storage element. Its GUIDs are the file's.
type storage struct {
	start, end, cluster int64
	files               map[GUID]string
	plain               map[GUID]bool
	rawSizes            map[GUID]int64
}

// readStorages returns the Storage elements in order. They must cover the disk.
func (d *Descriptor) readStorages(data *element, dir string) (all []storage, err error) {
	for _, e := range data.children("Storage") {
		s, err := readStorage(e, dir)
		if err != nil {
			return nil, err
		}
		all = append(all, s)
		d.Preallocated = cmp.Or(e.text("Preallocated"), "0") != "0"
	}
	if len(all) == 0 {
		return nil, invalid("Storage is missing")
	}
	slices.SortFunc(all, func(a, b storage) int { return cmp.Compare(a.start, b.start) })
	if last := &all[len(all)-1]; last.end > d.Size || last.end == 0 {
		last.end = d.Size
	}
	end := int64(0)
	for _, s := range all {
		if s.start != end || s.end <= s.start && len(all) > 1 {
			return nil, invalid("a Storage element covers sectors %d to %d, but must start at sector %d", s.start/sector, s.end/sector, end/sector)
		}
		end = s.end
	}
	if end != d.Size {
		return nil, invalid("Storage ends at sector %d, but Disk_size is %d", end/sector, d.Size/sector)
	}
	return all, nil
}

func readStorage(e *element, dir string) (s storage, err error) {
	s = storage{files: map[GUID]string{}, plain: map[GUID]bool{}, rawSizes: map[GUID]int64{}}
	if s.start, err = e.bytes("Start"); err != nil {
		return s, err
	}
	if s.end, err = e.bytes("End"); err != nil {
		return s, err
	}
	if s.cluster, err = e.bytes("Blocksize"); err != nil || s.cluster == 0 || s.cluster > sector<<31 {
		return s, invalid("Blocksize is %.30q, which is not a valid cluster size", e.text("Blocksize"))
	}
	for _, image := range e.children("Image") {
		if err := s.addImage(image, dir); err != nil {
			return s, err
		}
	}
	return s, nil
}

func (s *storage) addImage(image *element, dir string) error {
	id, err := ParseGUID(image.text("GUID"))
	if err != nil {
		return err
	}
	if _, twice := s.files[id]; twice {
		return invalid("two images have the GUID %s", id)
	}
	kind := cmp.Or(image.text("Type"), compressed)
	if kind != plain && kind != compressed {
		return invalid("image %s has the unknown type %.30q", id, kind)
	}
	s.plain[id] = kind == plain
	if s.rawSizes[id], err = image.bytes(rawSizeElement); err != nil {
		return err
	}
	s.files[id], err = local(image.text("File"), dir)
	return err
}

// local returns the path of an image relative to the descriptor's directory.
func local(file, dir string) (string, error) {
	if path.IsAbs(file) && dir != "" {
		relative, err := filepath.Rel(dir, file)
		if err != nil {
			return "", invalid("%v", err)
		}
		file = relative
	}
	if file = path.Clean(file); !filepath.IsLocal(file) || file == "." || path.Base(file) == Name {
		return "", invalid("the image %q is not in the descriptor's directory", file)
	}
	return file, nil
}

func (d *Descriptor) readStates(snapshots *element, files map[GUID]string) (err error) {
	if text := snapshots.text("TopGUID"); text != "" {
		if d.top, err = ParseGUID(text); err != nil || d.top == None {
			return invalid("invalid TopGUID %.50q", text)
		}
	}
	shots := snapshots.children("Shot")
	if len(shots) == len(files)-1 { // written by early versions
		first := newElement("Shot")
		first.set("GUID", Top)
		first.set("ParentGUID", None)
		shots = append(shots, first)
	}
	if len(shots) != len(files) || len(shots) > MaxStates {
		return invalid("the number of images (%d) does not match the number of snapshots (%d)", len(files), len(shots))
	}
	for _, shot := range shots {
		if err := d.addState(shot, files); err != nil {
			return err
		}
	}
	return nil
}

func (d *Descriptor) addState(shot *element, files map[GUID]string) error {
	id, err := ParseGUID(shot.text("GUID"))
	if err != nil {
		return err
	}
	parent, err := ParseGUID(shot.text("ParentGUID"))
	if err != nil {
		return err
	}
	s := State{ID: d.swap(id), Parent: d.swap(parent), File: files[id], origin: id}
	if s.File == "" {
		return invalid("%s has no image", id)
	}
	for _, mark := range temporaryMarks {
		if shot.child(mark) != nil {
			s.Temporary = mark
		}
	}
	d.States = append(d.States, s)
	return nil
}

// addParts takes over how the images are stored.
func (d *Descriptor) addParts(storages []storage) error {
	for _, s := range storages {
		p, err := d.part(s)
		if err != nil {
			return err
		}
		d.Parts = append(d.Parts, p)
	}
	d.Cluster, d.Raw = d.Parts[0].Cluster, d.Parts[0].Raw
	if len(d.Parts) > 1 {
		return nil
	}
	d.Parts = nil
	for i, s := range d.States {
		if d.IsRawSnapshot(s) {
			d.States[i].RawSize = storages[0].rawSizes[s.origin]
		}
	}
	return nil
}

func (d *Descriptor) part(s storage) (Part, error) {
	// OpenVZ calls all images Plain if the lowest one is.
	raw := slices.Contains(slices.Collect(maps.Values(s.plain)), true)
	p := Part{Size: s.end - s.start, Cluster: s.cluster, Raw: raw, Files: map[GUID]string{}}
	for _, state := range d.States {
		if p.Files[state.ID] = s.files[state.origin]; p.Files[state.ID] == "" {
			return p, invalid("%s has no image for the range starting at sector %d", state.origin, s.start/sector)
		}
		if raw && state.Parent == None && !s.plain[state.origin] {
			return p, invalid("only the base image can be Plain, and %s is not the base image", state.origin)
		}
	}
	return p, nil
}
