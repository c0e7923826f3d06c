// Package chunkdamage lists the ways in which tests damage a chunk file.
package chunkdamage

import (
	"bytes"
	"errors"
	"fmt"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

// Kind is one kind of damage in one region of a file.
type Kind struct {
	Name  string
	apply func(*target) error
}

type target struct {
	disk.File
	header chunk.Header
	block  uint32
	remove func() error
}

// Apply damages a file durably. Damage of the table or the data hits the given block.
func (k Kind) Apply(fsys disk.FS, name string, block uint32) error {
	f, err := fsys.Open(name)
	if err != nil {
		return err
	}
	t, p := &target{File: f, block: block, remove: func() error { return fsys.Remove(name) }}, make([]byte, chunk.HeaderSize)
	if _, err = f.ReadAt(p, 0); err == nil {
		t.header, err = chunk.DecodeHeader(p)
	}
	if err == nil {
		err = k.apply(t)
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// All returns every kind of damage in every region.
func All() []Kind {
	all := []Kind{
		{"file deleted", func(t *target) error { return t.remove() }},
		{"file of another layer", func(t *target) error { return t.write(t.foreign(0, 1, true), 0) }},
		{"file of another chunk", func(t *target) error { return t.write(t.foreign(1, 0, true), 0) }},
	}
	all = append(all, in("header", func(*target) int64 { return 0 })...)
	all = append(all, in("table", func(t *target) int64 { return chunk.CodeOffset(t.block) })...)
	return append(all, in("data", func(t *target) int64 { return t.header.DataOffset(t.block) })...)
}

// Named returns one of All.
func Named(name string) Kind {
	for _, k := range All() {
		if k.Name == name {
			return k
		}
	}
	return Kind{name, func(*target) error { return fmt.Errorf("unknown damage %q", name) }}
}

func in(region string, offset func(*target) int64) []Kind {
	const sector, page = 512, 4096
	misplaced := func(t *target, from []byte) error {
		at := offset(t) / sector * sector
		return t.write(from[at:at+sector], at)
	}
	return []Kind{
		{region + " sector zeroed", func(t *target) error { return t.write(make([]byte, sector), offset(t)/sector*sector) }},
		{region + " page zeroed", func(t *target) error { return t.write(make([]byte, page), offset(t)/page*page) }},
		{region + " page punched", func(t *target) error { return t.Punch(offset(t)/page*page, page) }},
		{region + " bit flipped", func(t *target) error { return t.flip(offset(t)) }},
		{region + " of another chunk", func(t *target) error { return misplaced(t, t.foreign(1, 0, true)) }},
		{region + " of an empty layer", func(t *target) error { return misplaced(t, t.foreign(0, 1, false)) }},
		{region + " truncated", func(t *target) error { return t.Truncate(offset(t)) }},
	}
}

func (t *target) write(p []byte, off int64) error {
	_, err := t.WriteAt(p, off)
	return err
}

func (t *target) flip(off int64) error {
	b := make([]byte, 1)
	if _, err := t.ReadAt(b, off); err != nil {
		return err
	}
	return t.write([]byte{b[0] ^ 1}, off)
}

// foreign returns a valid file of a chunk or layer at some distance. At most the damaged block has
// data.
func (t *target) foreign(chunks, layers uint32, data bool) []byte {
	h := t.header
	h.ID.Index += chunks
	h.Layer += layers
	file, codes := make([]byte, h.FileSize()), make([]uint32, h.Blocks)
	h.Encode(file)
	if data {
		block := bytes.Repeat([]byte{0xf0}, chunk.BlockSize)
		copy(file[h.DataOffset(t.block):], block)
		codes[t.block] = chunk.BlockSum(h.ID, t.block, block)
	}
	if table := chunk.EncodeCodes(file[chunk.HeaderSize:], codes); !h.Plain() {
		h.EncodeTable(table, 0)
	}
	return file
}
