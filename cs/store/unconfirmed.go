package store

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

// SaveCollisions implements Engine.
func (s *Store) SaveCollisions(id chunk.ID, a storeapi.Access, off uint32, codes []uint32, data []byte) (saved int, err error) {
	p, ourCodes, m := span{off, uint32(len(codes)) * chunk.BlockSize}, make([]uint32, len(codes)), mode{alone: true, data: true, compare: true}
	r, chain, err := s.beginRead(id, a, p, ourCodes, m)
	if err != nil {
		return 0, err
	}
	packed, err := s.readChain(r, chain, p, ourCodes, nil, m)
	blocks := r.blocks
	r.mu.RUnlock()
	for i := 0; i < len(codes) && err == nil; i++ {
		theirs := data
		if chunk.HasData(codes[i]) {
			data = data[chunk.BlockSize:]
		}
		if !chunk.HasData(ourCodes[i]) {
			continue
		}
		ours, block := packed[:chunk.BlockSize], p.first()+uint32(i)
		packed = packed[chunk.BlockSize:]
		if chunk.Verify(id, block, codes[i], ours) && !bytes.HasPrefix(theirs, ours) {
			err = s.saveUnconfirmed(id, blocks, place{a.Layer, block}, ours)
			saved++
		}
	}
	return saved, chunkError(id, err)
}

// saveUnconfirmed durably saves a version of a block that may or may not be the right one. blocks
// is the size of the chunk.
func (s *Store) saveUnconfirmed(id chunk.ID, blocks uint32, at place, data []byte) error {
	dir := s.dir + "/unconfirmed"
	offset := (int64(id.Index)*int64(blocks) + int64(at.block)) * chunk.BlockSize
	hash := sha256.Sum256(data)
	name := fmt.Sprintf("%s/%d.%d.%d.%x", dir, id.File, at.layer, offset, hash[:4])
	if err := s.fs.MkdirAll(dir); err != nil {
		return err
	}
	f, err := s.fs.Create(name)
	if errors.Is(err, fs.ErrExist) {
		f, err = s.fs.Open(name)
	}
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	if err = errors.Join(err, f.Sync(), f.Close(), s.fs.SyncDir(dir), s.fs.SyncDir(s.dir)); err != nil {
		return err
	}
	s.logger.Warn("saved an unconfirmed version of a block; it may be outdated", "chunk", id.String(), "offset", offset, "file", name)
	return nil
}
