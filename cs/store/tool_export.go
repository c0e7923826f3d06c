package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

// Exported counts what Export has found.
type Exported struct {
	Chunks     []uint32 `json:"chunks"`        // indices, ascending
	Packed     []uint32 `json:"packed_chunks"` // left out, because their data is in shards
	Blocks     uint64   `json:"blocks"`        // with data
	Unreadable uint64   `json:"unreadable_blocks"`
	Size       int64    `json:"size_bytes"` // the end of the last chunk
}

// Export writes the data that a store which is not in use has of a file, at its offsets in the
// volume. It takes stale replicas as they are, and salvaged ones as they were before. It skips
// blocks without valid data, so the image must be empty.
func Export(fsys disk.FS, dir string, file uint64, image io.WriterAt) (done Exported, err error) {
	was, err := readState(fsys, dir)
	if err != nil {
		return done, fmt.Errorf("cannot export from %s: %w", dir, err)
	}
	asides, err := asidesOf(fsys, dir, file)
	if err != nil {
		return done, fmt.Errorf("cannot export from %s: %w", dir, err)
	}
	for id, rec := range was.replicas {
		if _, salvaged := asides[id.Index]; id.File == file && rec.state != removing && !salvaged {
			asides[id.Index] = asideLayers{kept: noLayer}
		}
	}
	for _, index := range slices.Sorted(maps.Keys(asides)) {
		id := chunk.ID{File: file, Index: index}
		if err := done.add(fsys, dir, id, was.replicas[id], asides[index], image); err != nil {
			return done, chunkError(id, err)
		}
	}
	return done, nil
}

// asidesOf returns the newest layers that were set aside, by the index of their chunk.
func asidesOf(fsys disk.FS, dir string, file uint64) (map[uint32]asideLayers, error) {
	all, newest := map[uint32]asideLayers{}, map[uint32]uint64{}
	names, err := fsys.List(dir + "/" + outdatedName)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, name := range names {
		var o Revival
		_, err := fmt.Sscanf(name, outdatedFormat, &o.ID.File, &o.ID.Index, &o.Departed)
		if err != nil || o.ID.File != file || o.Departed < newest[o.ID.Index] {
			continue
		}
		a, err := o.aside(fsys, dir)
		if err != nil {
			return nil, err
		}
		if a.begun {
			all[o.ID.Index], newest[o.ID.Index] = a, o.Departed
		}
	}
	return all, nil
}

func (done *Exported) add(fsys disk.FS, dir string, id chunk.ID, rec record, aside asideLayers, image io.WriterAt) error {
	if rec.pack.exists() {
		done.Packed = append(done.Packed, id.Index)
		return nil
	}
	var names []string
	for _, layer := range rec.layers {
		if layer <= aside.kept {
			names = append(names, dir+"/"+layerName(id, rec.file(layer)))
		}
	}
	for _, layer := range aside.layers {
		names = append(names, aside.name(layerFormat, layer))
	}
	if rec.blocks == 0 && len(names) > 0 { // the replica has moved to another server since the salvage
		l, err := openLoose(fsys, names[0])
		if err != nil {
			return err
		}
		rec.blocks = l.header.Blocks
		looseLayers{l}.close()
	}
	layers, err := openAll(fsys, id, rec.blocks, names)
	if err != nil {
		return err
	}
	defer layers.close()
	start, data := int64(id.Index)*int64(rec.blocks)*chunk.BlockSize, make([]byte, chunk.BlockSize)
	for block := range rec.blocks {
		switch code := layers.read(block, data); {
		case code == chunk.Lost:
			done.Unreadable++
		case chunk.HasData(code):
			if _, err := image.WriteAt(data, start+int64(block)*chunk.BlockSize); err != nil {
				return err
			}
			done.Blocks++
		}
	}
	done.Chunks, done.Size = append(done.Chunks, id.Index), max(done.Size, start+int64(rec.blocks)*chunk.BlockSize)
	return nil
}
