package descriptor

import "fmt"

// skeleton is what a new descriptor is made from.
const skeleton = `<?xml version="1.0"?><Virtuozzo_disk_image><Disk_Parameters/><StorageData><Storage/></StorageData>` +
	`<Snapshots><TopGUID/></Snapshots></Virtuozzo_disk_image>`

// Marshal returns the file's contents: what was parsed, with the changes since. The disk must not
// be split.
func (d *Descriptor) Marshal() []byte {
	source := d.source
	if source == nil {
		source = []byte(skeleton)
	}
	document, err := parseXML(source)
	if err != nil {
		panic(err) // it was parsed before
	}
	root := document.child("")
	d.writeSize(root.child("Disk_Parameters"))
	if d.Rollbacks > 0 {
		root.child("Disk_Parameters").set(rollbacksElement, d.Rollbacks)
	}
	d.writeStorage(root.child("StorageData").child("Storage"))
	d.writeShots(root.child("Snapshots"))
	return document.encode()
}

// CheckFile fails if a descriptor cannot name an image: Parse would refuse the name, or read
// another one.
func CheckFile(name string) error {
	if _, err := local(name, ""); err != nil {
		return err
	}
	e := newElement("Image")
	e.set("File", name)
	document := element{content: []any{e}}
	if parsed, err := parseXML(document.encode()); err != nil || parsed.child("").text("File") != name {
		return fmt.Errorf("invalid image name %q: use a UTF-8 name without control characters or surrounding white space", name)
	}
	return nil
}

// writeSize keeps the geometry unless the size has changed, since guests may depend on it.
func (d *Descriptor) writeSize(p *element) {
	if size, _ := p.bytes("Disk_size"); size == d.Size {
		return
	}
	cylinders, heads, sectors := geometry(d.Size / sector)
	p.set("Disk_size", d.Size/sector)
	p.set("Cylinders", cylinders)
	p.set("Heads", heads)
	p.set("Sectors", sectors)
	p.set("Padding", 0)
}

func (d *Descriptor) writeStorage(storage *element) {
	storage.set("Start", 0)
	storage.set("End", d.Size/sector)
	storage.set("Blocksize", d.Cluster/sector)
	if d.Preallocated {
		storage.set("Preallocated", 1)
	} else {
		storage.replace("Preallocated")
	}
	d.writeStates(storage, "Image", func(image *element, s State) {
		kind := compressed
		if d.Raw && s.Parent == None {
			kind = plain
		}
		image.set("Type", kind)
		image.set("File", s.File)
		if d.IsRawSnapshot(s) && s.RawSize > 0 {
			image.set(rawSizeElement, s.RawSize/sector)
		} else {
			image.replace(rawSizeElement)
		}
	})
}

func (d *Descriptor) writeShots(snapshots *element) {
	if snapshots.child("TopGUID") != nil {
		snapshots.set("TopGUID", d.Name(Top))
	}
	d.writeStates(snapshots, "Shot", func(shot *element, s State) {
		shot.set("ParentGUID", d.Name(s.Parent))
		for _, mark := range temporaryMarks {
			if mark == s.Temporary {
				shot.ensure(mark)
			} else {
				shot.replace(mark)
			}
		}
	})
}

// writeStates gives parent one child for each state. A state that was parsed keeps its element,
// even under a new GUID.
func (d *Descriptor) writeStates(parent *element, name string, fill func(*element, State)) {
	parsed := map[GUID]*element{}
	for _, e := range parent.children(name) {
		id, _ := ParseGUID(e.text("GUID")) // Parse has checked it
		parsed[id] = e
	}
	var all []*element
	for _, s := range d.States {
		e := parsed[s.origin]
		if e == nil {
			e = newElement(name)
		}
		e.set("GUID", d.Name(s.ID))
		fill(e, s)
		all = append(all, e)
	}
	parent.replace(name, all...)
}
