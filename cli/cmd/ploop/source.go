package ploop

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// source says what a device shows: a state of a disk, or some images that have no descriptor. Paths
// are absolute.
type source struct {
	Descriptor string          `json:"descriptor"`
	ID         descriptor.GUID `json:"uuid"`
	Images     []string        `json:"images,omitempty"`      // the lowest one first
	Within     string          `json:"within,omitempty"`      // the directory that Images must not lead out of
	RawCluster int64           `json:"raw_cluster,omitempty"` // see image.Options
	ReadOnly   bool            `json:"read_only"`
}

func (s source) String() string { return cmp.Or(s.Descriptor, strings.Join(s.Images, " ")) }

// isDescriptor reports whether an argument names a descriptor rather than an image.
func isDescriptor(path string) bool { return filepath.Ext(path) == ".xml" }

// sourceOf returns what the arguments of mount name.
func (c *command) sourceOf(files []string, o mountOptions) (s source, err error) {
	s = source{ID: descriptor.Top, ReadOnly: o.readOnly}
	switch {
	case len(files) == 0:
		return s, usagef("DiskDescriptor.xml is missing")
	case !isDescriptor(files[0]):
		return c.imagesOf(s, files, o)
	case len(files) > 1:
		return s, usagef("unexpected argument %q", files[1])
	}
	if s.Descriptor, err = filepath.Abs(files[0]); err != nil || o.id == "" {
		return s, err
	}
	s.ID, err = c.state(s.Descriptor, o.id)
	s.ReadOnly = s.ReadOnly || s.ID != descriptor.Top
	return s, err
}

// imagesOf completes a source that is made of images.
func (c *command) imagesOf(s source, files []string, o mountOptions) (source, error) {
	format, known := formats[cmp.Or(o.format, "ploop1")]
	switch {
	case o.id != "":
		return s, usagef("-u requires a DiskDescriptor.xml")
	case !known:
		return s, usagef("invalid format %q: must be ploop1 or raw", o.format)
	case format.raw && (o.cluster < image.MinCluster/512 || o.cluster > image.MaxCluster/512):
		return s, usagef("-f raw requires -b with a cluster size of %d to %d sectors", image.MinCluster/512, image.MaxCluster/512)
	case format.raw:
		s.RawCluster = o.cluster * 512
	}
	for _, file := range files {
		path, err := filepath.Abs(file)
		if err != nil {
			return s, err
		}
		s.Images = append(s.Images, path)
	}
	if s.ReadOnly {
		return s, nil
	}
	return s, c.checkWritable(s.Images)
}

// checkWritable refuses images that a descriptor beside them knows better. Writing to a snapshot,
// or to a top without all that is below it, would damage that disk.
func (c *command) checkWritable(images []string) error {
	dir, top := filepath.Split(images[len(images)-1])
	folder, err := c.folder(dir)
	if err != nil {
		return err
	}
	described, err := ploop.Read(folder, descriptor.Name, filepath.Clean(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, s := range described.States {
		if !slices.ContainsFunc(described.Images(s), func(i descriptor.Image) bool { return i.File == top }) {
			continue
		}
		if described.Split() {
			return usagef("%s is part of a split disk, which is read-only; use -r", top)
		}
		if chain, err := described.Chain(s.ID); err != nil || s.ID != descriptor.Top || len(chain) != len(images) {
			return usagef("%s is part of a disk with snapshots; mount %s, or use -r", top, dir+descriptor.Name)
		}
	}
	return nil
}

// lowestImage returns the path of the image on which the others stand.
func (c *command) lowestImage(s source) (path string, err error) {
	if s.Descriptor == "" {
		return s.Images[0], nil
	}
	return withResult(c, s.Descriptor, func(t *ploop.Tree) (string, error) {
		chain, err := t.Chain(s.ID)
		if err != nil {
			return "", coded(exitNoSnapshot, err)
		}
		return filepath.Join(filepath.Dir(s.Descriptor), chain[0].File), nil
	})
}

// openSource opens the images of a source.
func (c *command) openSource(s source) (disk *image.Disk, err error) {
	if s.Descriptor != "" {
		return withResult(c, s.Descriptor, func(t *ploop.Tree) (*image.Disk, error) { return t.Disk(s.ID, !s.ReadOnly) })
	}
	open := c.openImage
	if s.Within != "" {
		open = func(path string, write bool) (image.File, error) { return c.openWithin(s.Within, path, write) }
	}
	var files []image.File
	for i, path := range s.Images {
		f, err := open(path, !s.ReadOnly && i == len(s.Images)-1)
		if err != nil {
			for _, f := range files {
				f.Close()
			}
			return nil, err
		}
		files = append(files, f)
	}
	return image.Open(files, image.Options{ReadOnly: s.ReadOnly, RawCluster: s.RawCluster})
}
