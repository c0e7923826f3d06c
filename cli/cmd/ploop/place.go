package ploop

import (
	"path/filepath"

	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// directory returns the directory of a disk.
func (c *command) folder(dir string) (ploop.Files, error) {
	c.awaitClosing(filepath.Clean(dir))
	return c.clusters.Directory(c.ctx, dir)
}

// with calls f with the disk of a descriptor.
func (c *command) with(path string, f func(*ploop.Tree) error) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	dir, name := filepath.Split(path)
	folder, err := c.folder(dir)
	if err != nil {
		return err
	}
	tree, err := ploop.Open(folder, name, filepath.Clean(dir))
	if err != nil {
		return err
	}
	defer tree.Close()
	return f(tree)
}

// openImage opens an image that the user has named. It may be a link or a block device.
func (c *command) openImage(path string, write bool) (image.File, error) {
	dir, name := filepath.Split(path)
	folder, err := c.folder(dir)
	if err != nil {
		return nil, err
	}
	if _, local := folder.(ploop.Folder); local {
		return image.OpenFile(path, write)
	}
	return folder.Open(name, write)
}

// openWithin opens an image that the descriptor in dir has named.
func (c *command) openWithin(dir, path string, write bool) (image.File, error) {
	name, err := within(dir, path)
	if err != nil {
		return nil, err
	}
	folder, err := c.folder(dir)
	if err != nil {
		return nil, err
	}
	return folder.Open(name, write)
}

// resolve returns the ID of the state that a user's GUID names in a descriptor.
func (c *command) resolve(path string, name descriptor.GUID) (id descriptor.GUID, err error) {
	return withResult(c, path, func(t *ploop.Tree) (descriptor.GUID, error) { return t.Resolve(name), nil })
}

// withResult is with for a function that returns a value.
func withResult[T any](c *command, path string, f func(*ploop.Tree) (T, error)) (result T, err error) {
	err = c.with(path, func(t *ploop.Tree) error {
		result, err = f(t)
		return err
	})
	return result, err
}
