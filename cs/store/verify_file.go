package store

import (
	"errors"
	"io"
	"io/fs"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

// restoreFile repairs a layer's file that is missing, or has a wrong header or size, so far that
// its blocks can be verified and repaired one by one. It does nothing if the file is usable, or if
// the disk fails to read it, which may be temporary.
func (v *verifying) restoreFile(l *layer) error {
	h := chunk.Header{ID: v.r.id, Layer: l.file, Blocks: v.blocks}
	if !v.s.isMalformed(h) {
		return nil
	}
	replaceable := v.how.Lose // what former members have of the layer is saved block by block (lose)
	for block := uint32(0); block < v.blocks && !replaceable; block += v.blocks / 4 {
		replaceable = v.how.Member(l.num, block).Found()
	}
	v.r.ctl.Lock()
	defer v.r.ctl.Unlock()
	l.sync.running.Lock()
	defer l.sync.running.Unlock()
	v.r.mu.Lock()
	defer v.r.mu.Unlock()
	if err := v.current(l); err != nil {
		return err
	}
	if err := v.s.syncLocked(l); err != nil {
		return err
	}
	if err := v.replaceFile(l, h, replaceable); err != nil {
		v.s.logger.Warn("cannot restore a chunk file", "chunk", v.r.id.String(), "layer", l.num, "error", err)
		return nil
	}
	v.sum.Bad++
	v.sum.Mended++
	l.strayWrites.Add(1) // a merge may have moved blocks into the old file
	return v.s.forget([]*layer{l})
}

// isMalformed reports whether a file is known to be missing, or to have a wrong header or size.
func (s *Store) isMalformed(h chunk.Header) bool {
	raw, err := s.fs.OpenRaw(s.layerName(h.ID, h.Layer))
	if err != nil {
		return isFileDamage(err)
	}
	defer raw.Close()
	_, err = checkHeader(raw, h)
	return isFileDamage(err)
}

// isFileDamage reports whether an error shows a damaged file, rather than a failing disk. Such a
// replica counts as corrupt, so the others are verified before it is dropped.
func isFileDamage(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, chunk.ErrFormat) || errors.Is(err, io.EOF)
}

// replaceFile keeps as much of a malformed file as it can. replaceable says that another replica
// has the layer, or that its blocks are to be marked as lost.
func (v *verifying) replaceFile(l *layer, h chunk.Header, replaceable bool) error {
	if l.f != nil {
		if have, err := checkHeader(l.f, h); err == nil { // it was deleted while it was open
			return v.s.recreateFrom(have, l.f)
		}
	}
	f, err := v.s.fs.Open(v.s.layerName(h.ID, h.Layer))
	if err == nil {
		did, err := repairFile(f, h)
		if err = errors.Join(err, f.Close()); did != "" || err != nil && !errors.Is(err, errUnexamined) {
			return err
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !replaceable {
		return errNotRepaired
	}
	h.Guarded = chunk.AllPages(h.Blocks) // so every entry counts as erased
	return v.s.recreateFrom(h, nil)
}

// recreateFrom durably replaces a file by a copy of another, or by an empty one if that is nil. The
// old file is set aside.
func (s *Store) recreateFrom(h chunk.Header, from disk.File) error {
	name := s.layerName(h.ID, h.Layer)
	temporary := name + ".new"
	f, err := s.directories.create(temporary)
	if err != nil {
		return err
	}
	err = errors.Join(writeHeader(f, h), f.Truncate(h.FileSize()))
	if err == nil && from != nil {
		err = copySparse(f, from, h.FileSize())
	}
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		s.setAside(h.ID, []uint32{h.Layer})
		err = s.fs.Rename(temporary, name)
	}
	if err != nil {
		return errors.Join(err, s.fs.Remove(temporary))
	}
	dir := s.directoryOf(h.ID)
	s.directories.durable.Delete(dir) // it may have been deleted with the file
	return s.directories.sync([]string{dir})[dir]
}

// copySparse copies the pages of a file that are not holes.
func copySparse(to, from disk.File, size int64) error {
	p := make([]byte, disk.RawUnit)
	for off := int64(0); off < size; off += disk.RawUnit {
		if hole, err := from.Hole(off, disk.RawUnit); hole && err == nil {
			continue
		}
		if _, err := from.ReadAt(p, off); err != nil {
			return err
		}
		if _, err := to.WriteAt(p, off); err != nil {
			return err
		}
	}
	return nil
}
