package ploop

import (
	"errors"
	"fmt"

	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// changeable refuses changes of a split disk.
func (t *Tree) changeable() error {
	if t.Split() {
		return fmt.Errorf("%w: the disk is split into %d parts and is read-only; mount it with -r, or copy it with pstorage convert",
			ErrNotNow, len(t.Parts))
	}
	return nil
}

// openSplit opens a chain of states of a split disk for reading.
func (t *Tree) openSplit(chain []descriptor.State) (*image.Disk, error) {
	var parts []image.Part
	for _, p := range t.Parts {
		d, err := t.openPart(p, chain)
		if err != nil {
			for _, opened := range parts {
				err = errors.Join(err, opened.Disk.Close())
			}
			return nil, err
		}
		parts = append(parts, image.Part{Disk: d, Size: p.Size})
	}
	return image.Join(parts), nil
}

func (t *Tree) openPart(p descriptor.Part, chain []descriptor.State) (*image.Disk, error) {
	var names []string
	for _, s := range chain {
		names = append(names, p.Files[s.ID])
	}
	o := image.Options{ReadOnly: true}
	if p.Raw {
		o.RawCluster = p.Cluster
	}
	d, err := t.openImages(names, o)
	if err != nil {
		return nil, err
	}
	return complete(d, names[len(names)-1], p.Size)
}
