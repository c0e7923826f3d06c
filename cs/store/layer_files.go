package store

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
)

// chunksName is the directory of the chunk files in the store's directory. Part of the format, as
// are the names below it:
//
//	chunks/LL/FFFFFFFFFFFFFFFF-GGGGGG/IIIIIIII.NNNNNNNN
//
// in hexadecimal. LL is the low byte of the file id F, G is the index without its low byte, I the
// index, and N the layer. So a directory has at most 256 chunks of one file.
const chunksName = "chunks"

func (s *Store) layerName(id chunk.ID, layer uint32) string {
	return s.dir + "/" + layerName(id, layer)
}

func layerName(id chunk.ID, layer uint32) string {
	return fmt.Sprintf("%s/%08x.%08x", directoryName(id), id.Index, layer)
}

func (s *Store) directoryOf(id chunk.ID) string { return s.dir + "/" + directoryName(id) }

func directoryName(id chunk.ID) string {
	return fmt.Sprintf("%s/%02x/%016x-%06x", chunksName, byte(id.File), id.File, id.Index>>8)
}

// createFile creates the file of a layer, empty or with all blocks lost. It returns the file and
// its directory, neither of which is synced.
func (s *Store) createFile(h chunk.Header, lost bool) (_ disk.File, _ string, err error) {
	defer func() {
		if errors.Is(err, disk.ErrNoSpace) {
			s.space.full()
		}
	}()
	f, err := s.directories.create(s.layerName(h.ID, h.Layer))
	if err != nil {
		return nil, "", err
	}
	if lost { // the file is synced before a record names it
		h.Guarded = chunk.AllPages(h.Blocks)
	}
	if err = writeHeader(f, h); err == nil {
		err = f.Truncate(h.FileSize())
	}
	if err == nil && lost {
		err = storeCodes(f, &h, 0, chunk.AllLost(h.Blocks))
	}
	if err != nil {
		err = errors.Join(err, f.Close())
		_ = s.fs.Remove(s.layerName(h.ID, h.Layer)) // if it stays, the next attempt replaces it
		return nil, "", err
	}
	return f, s.directoryOf(h.ID), nil
}

// writeHeader writes a header without a sync. All bytes of a header that are not zero lie in the
// first sector, which a disk writes completely or not at all.
func writeHeader(f disk.File, h chunk.Header) error {
	p := make([]byte, chunk.HeaderSize)
	h.Encode(p)
	_, err := f.WriteAt(p, 0)
	return err
}

// removeFiles deletes the files with these numbers, durably, and their directory if it is empty
// then.
func (s *Store) removeFiles(id chunk.ID, layers []uint32) error {
	for _, l := range layers {
		if err := s.fs.Remove(s.layerName(id, l)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return s.directories.syncOrRemove(s.directoryOf(id))
}

// addLayer creates the layer of a write, if the request is admitted. If the layer has
// inherited a file, that one takes the write, which saves a merge.
func (s *Store) addLayer(r *replica, a storeapi.Access, p span, why purpose) error {
	r.ctl.Lock()
	defer r.ctl.Unlock()
	r.mu.RLock()
	err := r.check(a, useWrite)
	if err == nil && !p.in(r.blocks) || a.Layer == 0 {
		err = storeapi.ErrInvalid
	}
	there, inherited := r.layer(a.Layer) != nil, r.inherited(a.Layer)
	r.mu.RUnlock()
	if err != nil || there {
		return err
	}
	if inherited != nil {
		return s.renumber(inherited, a.Layer)
	}
	if err := r.mayAdd(a.Layer); err != nil {
		return err
	}
	if !a.Peer && s.journaling() && r.verifiable() == nil && s.marks.unused(r) {
		return s.addProvisional(r, a.Layer, why)
	}
	return s.makeLayers([]*replica{r}, a.Layer, why)
}

// mayAdd returns why a replica cannot have a layer of that number, or nil. The caller holds r.ctl.
func (r *replica) mayAdd(num uint32) error {
	rec := r.record()
	if slices.Contains(rec.fileNums(), num) {
		return fmt.Errorf("%w: the file of layer %d is in use by another layer", storeapi.ErrInvalid, num)
	}
	if len(rec.layers) >= maxLayers {
		return fmt.Errorf("%w: more than %d layers", storeapi.ErrInvalid, maxLayers)
	}
	return nil
}

// makeLayers gives each of these replicas an empty layer, durably and ready to be written. It
// creates all files before it syncs the first, so that the disk has little to do for each. The
// caller holds their ctl.
func (s *Store) makeLayers(rs []*replica, num uint32, why purpose) error {
	headers := int64(len(rs)) * chunk.HeaderSize
	if err := s.space.take(headers, why); err != nil {
		return err
	}
	layers := make([]*layer, 0, len(rs))
	var dirs []string
	var err error
	for _, r := range rs {
		l := &layer{r: r, num: num, file: num}
		f, dir, e := s.createFile(chunk.Header{ID: r.id, Layer: num, Blocks: r.blocks}, false)
		if err = e; err != nil {
			break
		}
		s.created(l, f, r.blocks)
		layers, dirs = append(layers, l), append(dirs, dir)
	}
	err = errors.Join(err, parallel(len(layers), func(i int) error { return layers[i].f.Sync() }))
	for _, e := range s.directories.sync(dirs) {
		err = errors.Join(err, e)
	}
	if err = diskError(err); err == nil {
		err = s.db.commit(withLayers(layers)...)
	}
	if err != nil {
		for _, l := range layers {
			err = errors.Join(err, l.f.Close())
		}
		s.space.give(headers)
		return err
	}
	for _, l := range layers {
		l.r.insert(l)
		s.loaded(l)
	}
	return nil
}

// withLayers returns the changes that record new layers.
func withLayers(layers []*layer) []disk.Change {
	changes := make([]disk.Change, len(layers))
	for i, l := range layers {
		rec := l.r.record()
		rec.layers = withLayer(rec.layers, l.num)
		changes[i] = disk.Change{Key: idKey(kindReplica, l.r.id), Value: rec.encode()}
	}
	return changes
}

// insert adds a layer that has become durable to the mirror in memory.
func (r *replica) insert(l *layer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at := len(r.chain(l.num))
	r.layers = slices.Insert(slices.Clone(r.layers), at, l)
	r.file.merges.invalidate()
}

// setLayers updates the mirror in memory to the layers that are durable now, and keeps the existing
// ones.
func (r *replica) setLayers(nums []uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	layers := make([]*layer, 0, len(nums))
	for _, num := range nums {
		l := r.layer(num)
		if l == nil {
			l = &layer{r: r, num: num, file: num}
		}
		layers = append(layers, l)
	}
	r.layers = layers
	r.file.merges.invalidate()
}

// withLayer returns ascending layer numbers with one more.
func withLayer(layers []uint32, num uint32) []uint32 {
	i := 0
	for i < len(layers) && layers[i] < num {
		i++
	}
	if i < len(layers) && layers[i] == num {
		return layers
	}
	return append(append(append([]uint32{}, layers[:i]...), num), layers[i:]...)
}
