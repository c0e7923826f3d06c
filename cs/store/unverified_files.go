package store

import (
	"errors"
	"io/fs"

	"pstorage/cs/chunk"
)

// crashedFile is a malformed file of an unverified replica, which Verify cannot restore. What it
// has lost becomes erased entries, with which the replica is a source only as a last resort.
type crashedFile struct {
	s *Store
	h chunk.Header
}

// repair corrects the header and the size if it can, and reports whether it did.
func (c crashedFile) repair() (repaired bool, err error) {
	f, err := c.s.fs.Open(c.s.layerName(c.h.ID, c.h.Layer))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	did, err := repairFile(f, c.h)
	if did != "" {
		c.s.logger.Error("repaired a damaged chunk file", "chunk", c.h.ID.String(), "layer", c.h.Layer, "repair", did, "error", err)
	}
	err = errors.Join(err, f.Close())
	return did != "" && err == nil, err
}

// restore repairs the file, or else replaces it by one whose entries are all erased. No other
// replica is known to have the layer, so it fails unless the old file can be set aside.
func (c crashedFile) restore() error {
	if repaired, err := c.repair(); repaired || err != nil {
		return err
	}
	c.s.aside.mu.Lock()
	err := c.s.setLayerAside(c.h.ID, c.h.Layer)
	c.s.aside.mu.Unlock()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	c.s.logger.Error("replacing a missing or damaged chunk file", "chunk", c.h.ID.String(), "layer", c.h.Layer)
	c.h.Guarded = chunk.AllPages(c.h.Blocks)
	return c.s.recreateFrom(c.h, nil)
}
