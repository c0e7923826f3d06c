package datapath

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"pstorage/blockstore/block"
)

const overlaySuffix = ".overlay"

// overlays is the catalog of the volumes that are mapped with an overlay.
type overlays struct {
	volumes   block.Catalog
	directory string

	mu     sync.Mutex
	byName map[string]*overlay
}

func (c *overlays) path(uuid string) string { return filepath.Join(c.directory, uuid+overlaySuffix) }

// create adds a volume with an empty overlay.
func (c *overlays) create(r Request) error { return c.add(r, os.O_CREATE|os.O_TRUNC) }

// resume adds a volume with the overlay that an earlier server has left. An empty one is no
// substitute, because it would undo the replay of the journal under the mounted file system.
func (c *overlays) resume(r Request) error { return c.add(r, 0) }

func (c *overlays) add(r Request, flags int) error {
	o, err := openOverlay(c.path(r.UUID), flags)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.byName[r.Name]; old != nil { // of a deleted volume, or of a takeover that has failed
		old.file.Close()
	}
	c.byName[r.Name] = o
	return nil
}

// remove deletes the overlay of a volume, if it has one.
func (c *overlays) remove(r Request) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if o := c.byName[r.Name]; o != nil && o.file.Name() == c.path(r.UUID) {
		o.file.Close()
		delete(c.byName, r.Name)
	}
	return removeIfExists(c.path(r.UUID))
}

// removeOrphans deletes the files that a reboot or a crash has left without a record.
func (c *overlays) removeOrphans(records string) (err error) {
	paths, _ := filepath.Glob(c.path("*"))
	for _, path := range paths {
		if _, missing := os.Stat(recordPath(records, strings.TrimSuffix(filepath.Base(path), overlaySuffix))); errors.Is(missing, fs.ErrNotExist) {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return err
}

// close keeps the files for the next server.
func (c *overlays) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range c.byName {
		o.file.Close()
	}
	clear(c.byName)
}

// List implements block.Catalog. The only clients are devices, which know their volumes.
func (c *overlays) List(context.Context) ([]block.VolumeInfo, error) { return nil, nil }

// Lookup is for block.Lookup.
func (c *overlays) Lookup(ctx context.Context, name string) (block.VolumeInfo, error) {
	info, err := block.Lookup(ctx, c.volumes, name)
	info.ReadOnly = false
	return info, err
}

// Open implements block.Catalog.
func (c *overlays) Open(ctx context.Context, name string) (block.Device, block.VolumeInfo, error) {
	c.mu.Lock()
	o := c.byName[name]
	c.mu.Unlock()
	if o == nil {
		return nil, block.VolumeInfo{}, block.ErrNotFound
	}
	volume, info, err := c.volumes.Open(ctx, name)
	if err != nil {
		return nil, info, err
	}
	info.ReadOnly = false
	return &overlaidDevice{Device: volume, overlay: o}, info, nil
}
