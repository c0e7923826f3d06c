package store

import (
	"errors"
	"io/fs"

	"pstorage/cs/chunk"
)

// malformedFile is a damaged file of an unverified or stale replica, which Verify cannot restore.
// What it has lost becomes erased entries, with which a replica is a source only as a last resort.
type malformedFile struct {
	s *Store
	h chunk.Header
}

// mayRepair reports whether load may repair the layer's file, for a replica that needs its blocks.
func (l *layer) mayRepair() bool {
	return !l.repairTried && (l.r.state == Stale || l.r.state == InSync && l.r.unverified != Sound)
}

// rewriteHeader is repair for a file that has lost no blocks.
func (m malformedFile) rewriteHeader() (repaired bool) {
	f, err := m.s.fs.OpenRaw(m.s.layerName(m.h.ID, m.h.Layer))
	if err != nil {
		return false
	}
	size, err := f.Size()
	if errors.Join(err, f.Close()) == nil && size >= m.h.FileSize() {
		repaired, _ = m.repair()
	}
	return repaired
}

// repair corrects the header and the size if it can, and reports whether it did.
func (m malformedFile) repair() (repaired bool, err error) {
	f, err := m.s.fs.Open(m.s.layerName(m.h.ID, m.h.Layer))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	did, err := repairFile(f, m.h)
	if did != "" {
		m.s.logger.Error("repaired a damaged chunk file", "chunk", m.h.ID.String(), "layer", m.h.Layer, "repair", did, "error", err)
	}
	err = errors.Join(err, f.Close())
	return did != "" && err == nil, err
}

// restore repairs the file, or else replaces it by one whose entries are all erased. No other
// replica is known to have the layer, so it fails unless the old file can be set aside. gone says
// that it was, or was missing.
func (m malformedFile) restore() (gone bool, _ error) {
	if repaired, err := m.repair(); repaired || err != nil {
		return false, err
	}
	m.s.aside.mu.Lock()
	err := m.s.setLayerAside(m.h.ID, m.h.Layer)
	m.s.aside.mu.Unlock()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	m.s.logger.Error("replacing a missing or damaged chunk file", "chunk", m.h.ID.String(), "layer", m.h.Layer)
	m.h.Guarded = chunk.AllPages(m.h.Blocks)
	return true, m.s.recreateFrom(m.h, nil)
}
