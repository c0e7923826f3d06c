package store

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
)

// outdatedName is the directory for the layers that a salvage has set aside. Part of the format, as
// are the names in it:
//
//	outdated/FILE.INDEX.VERSION/layer-N   a chunk file
//	outdated/FILE.INDEX.VERSION/kept-N    empty; the replica has kept the layers up to N
//
// in decimal. VERSION is Revival.Departed. The layers count only beside a kept-N, which is created
// first and deleted first. Unlike the quarantine, the directory has no limit, and only the leader
// has its files deleted (FormerAside).
const (
	outdatedName   = "outdated"
	outdatedFormat = "%d.%d.%d"
	layerFormat    = "layer-%d"
	keptFormat     = "kept-%d"
)

// asideLayers is the content of one such directory.
type asideLayers struct {
	dir    string
	names  []string // sorted, so the markers come first
	begun  bool
	kept   uint32   // the lowest of all attempts
	layers []uint32 // ascending
}

func (o Revival) aside(fsys disk.FS, store string) (a asideLayers, err error) {
	a.dir = path.Join(store, outdatedName, fmt.Sprintf(outdatedFormat, o.ID.File, o.ID.Index, o.Departed))
	if a.names, err = fsys.List(a.dir); errors.Is(err, fs.ErrNotExist) {
		return a, nil
	}
	for _, name := range a.names {
		var n uint32
		if _, err := fmt.Sscanf(name, layerFormat, &n); err == nil {
			a.layers = append(a.layers, n)
		}
		if _, err := fmt.Sscanf(name, keptFormat, &n); err == nil && (!a.begun || n < a.kept) {
			a.begun, a.kept = true, n
		}
	}
	slices.Sort(a.layers)
	return a, err
}

func (a asideLayers) name(format string, layer uint32) string {
	return a.dir + "/" + fmt.Sprintf(format, layer)
}

// take moves the files of some layers here, durably. It deletes the mask of an earlier attempt.
func (a asideLayers) take(s *Store, r *replica, kept uint32, layers []*layer) error {
	if err := a.mark(s.fs, kept); err != nil {
		return err
	}
	for _, l := range layers {
		from := s.layerName(r.id, l.file)
		size := s.allocated(r.id, []uint32{l.file})
		var err error
		if slices.Contains(a.layers, l.num) || a.begun && isMask(s.fs, from) {
			err = s.fs.Remove(from)
		} else if err = s.fs.Rename(from, a.name(layerFormat, l.num)); errors.Is(err, fs.ErrNotExist) {
			err = createEmpty(s.fs, a.name(layerFormat, l.num)) // which reads as lost, and not as absent
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		s.space.used.Add(-size)
	}
	return s.fs.SyncDir(a.dir)
}

func (a asideLayers) mark(fsys disk.FS, kept uint32) error {
	if err := fsys.MkdirAll(a.dir); err != nil {
		return err
	}
	if err := createEmpty(fsys, a.name(keptFormat, kept)); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return errors.Join(fsys.SyncDir(a.dir), fsys.SyncDir(path.Dir(a.dir)), fsys.SyncDir(path.Dir(path.Dir(a.dir))))
}

func createEmpty(fsys disk.FS, name string) error {
	f, err := fsys.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func isMask(fsys disk.FS, name string) bool {
	l, err := openLoose(fsys, name)
	if err != nil {
		return false
	}
	defer l.f.Close()
	return !slices.ContainsFunc(l.codes, func(code uint32) bool { return code != chunk.Lost })
}

// Discard deletes the layers that a salvage has set aside.
func (o Reviver) Discard() error {
	s := o.s
	a, err := o.aside(s.fs, s.dir)
	for _, name := range a.names {
		if err == nil {
			err = s.fs.Remove(a.dir + "/" + name)
		}
		if err == nil {
			err = s.fs.SyncDir(a.dir)
		}
	}
	if err == nil {
		err = s.fs.Remove(a.dir)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return chunkError(o.ID, diskError(err))
}

// looseLayer is a chunk file that is read without its replica.
type looseLayer struct {
	f      disk.File
	header chunk.Header
	codes  []uint32
}

func openLoose(fsys disk.FS, name string) (l looseLayer, err error) {
	if l.f, err = fsys.Open(name); err != nil {
		return l, err
	}
	if l.header, l.codes, err = readLayer(l.f); err != nil {
		return looseLayer{}, errors.Join(err, l.f.Close())
	}
	return l, nil
}

// looseLayers are read as one, with the highest last.
type looseLayers []looseLayer

// openAll opens the files of a chunk. One that is damaged counts as lost altogether.
func openAll(fsys disk.FS, id chunk.ID, blocks uint32, names []string) (all looseLayers, _ error) {
	for _, name := range names {
		l, err := openLoose(fsys, name)
		if isTemporary(err) {
			all.close()
			return nil, err
		}
		if err != nil || l.header.ID != id || l.header.Blocks != blocks {
			l.codes = slices.Repeat([]uint32{chunk.Lost}, int(blocks))
		}
		all = append(all, l)
	}
	return all, nil
}

func (all looseLayers) close() {
	for _, l := range all {
		if l.f != nil {
			_ = l.f.Close() // it was only read
		}
	}
}

// read returns the code of a block, and fills data if that is a checksum. A bad block is lost.
func (all looseLayers) read(block uint32, data []byte) (code uint32) {
	for _, l := range slices.Backward(all) {
		if code = l.codes[block]; code == chunk.Absent {
			continue
		}
		if !chunk.HasData(code) {
			return code
		}
		if _, err := l.f.ReadAt(data, l.header.DataOffset(block)); err != nil || !chunk.Verify(l.header.ID, block, code, data) {
			return chunk.Lost
		}
		return chunk.BlockSum(l.header.ID, block, data)
	}
	return chunk.Absent
}

// Restore replaces the lost blocks of a salvaged replica by those that were set aside, and then
// discards these. The replica must be the chunk's only member, at the version of a. Layers are
// restored from the top down, so that a block reads as lost until it reads as it did before the
// salvage, and the call can be repeated.
func (o Reviver) Restore(a storeapi.Access, progress func(bytes int) error) error {
	s := o.s
	aside, err := o.aside(s.fs, s.dir)
	if err != nil {
		return chunkError(o.ID, diskError(err))
	}
	gone := s.Gone(o.ID.File)
	for _, layer := range slices.Backward(gone.Standing(o.Layers)) {
		if !aside.begun || layer <= aside.kept {
			break
		}
		var names []string
		for _, part := range aside.layers {
			if gone.Next(part) == layer {
				names = append(names, aside.name(layerFormat, part))
			}
		}
		source, err := openAll(s.fs, o.ID, o.Blocks, names)
		if err != nil {
			return chunkError(o.ID, diskError(err))
		}
		a.Layer, a.Below = layer, gone.Below(layer)
		absorbed := aside.kept > 0 && gone.Next(aside.kept) == layer
		err = restoration{s, o.ID, a, source, absorbed, progress}.run(o.Blocks)
		if source.close(); err != nil {
			return err
		}
	}
	return o.Discard()
}

// restoration restores one layer.
type restoration struct {
	s      *Store
	id     chunk.ID
	access storeapi.Access
	source looseLayers
	// absorbed: a complete layer was merged into this one, which has deleted the blocks that the mask
	// hid. A block that the source lacks then stays lost.
	absorbed bool
	progress func(bytes int) error
}

func (r restoration) run(blocks uint32) error {
	shown, own := make([]uint32, blocks), make([]uint32, blocks)
	size := blocks * chunk.BlockSize
	if err := errors.Join(r.s.Table(r.id, r.access, 0, size, shown, false), r.s.Table(r.id, r.access, 0, size, own, true)); err != nil {
		return err
	}
	var codes []uint32
	var data []byte
	buf := make([]byte, chunk.BlockSize)
	for block := range blocks + 1 {
		code := chunk.Lost
		if block < blocks && shown[block] == chunk.Lost {
			code = r.source.read(block, buf)
		}
		wanted := block < blocks && shown[block] == chunk.Lost && code != own[block] && !(code == chunk.Absent && r.absorbed)
		if len(codes) == MaxAtomic || len(codes) > 0 && !wanted {
			if err := r.write(block-uint32(len(codes)), codes, data); err != nil {
				return err
			}
			codes, data = codes[:0], data[:0]
		}
		if wanted {
			if codes = append(codes, code); chunk.HasData(code) {
				data = append(data, buf...)
			}
		}
	}
	return nil
}

func (r restoration) write(first uint32, codes []uint32, data []byte) error {
	if err := r.progress(len(codes) * chunk.BlockSize); err != nil {
		return err
	}
	return r.s.Packing().ReplaceLost(r.id, r.access, first, codes, data)
}
