package store

import (
	"errors"
	"fmt"

	"pstorage/cs/chunk"
	"pstorage/cs/pack"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

// packedBlock is the error of a write to a part of a block whose rest is in the replica's pack. The
// caller reads that without locks, and tries again.
type packedBlock struct {
	packRead
	code    uint32
	content []byte // nil until it is read
}

func (b *packedBlock) Error() string { return fmt.Sprintf("block %d is in a pack", b.first) }

// inPack reports whether a block with this code in the replica's layers is read from a pack. The
// caller holds r.mu.
func (r *replica) inPack(code uint32) bool {
	return code == chunk.Absent && r.pack.exists() && !r.file.left.Has(rules.PackPartial)
}

// packedBlock is called with r.mu held.
func (r *replica) packedBlock(chain []*layer, block uint32) *packedBlock {
	top := r.file.goneLayers().Next(chain[len(chain)-1].num)
	return &packedBlock{r: r, from: r.pack, layers: pack.Span{Highest: top}, first: block}
}

func (p Packing) read(b *packedBlock) error {
	codes, content := []uint32{chunk.Absent}, make([]byte, chunk.BlockSize)
	if err := p.s.readPack(b.packRead, codes, content); err != nil {
		return chunkError(b.r.id, err)
	}
	b.code, b.content = codes[0], content
	return nil
}

// copyUp handles the result of a write. If that needs a block of the pack, it writes the block
// unchanged into the replica, and reports that the write is to be repeated. No other write can come
// in between, because the client locks whole blocks (R3).
func (p Packing) copyUp(a storeapi.Access, result error) (again bool, err error) {
	if result == nil {
		return false, nil
	}
	b, packed := errors.AsType[*packedBlock](result)
	if !packed {
		return false, result
	}
	id, off := b.r.id, b.first*chunk.BlockSize
	switch err = p.read(b); {
	case err != nil:
	case b.code == chunk.Lost:
		err = chunkError(id, storeapi.ErrLost{Block: b.first})
	case chunk.HasData(b.code):
		err = p.s.tryWrite(id, a, off, b.content, []uint32{chunk.BlockSum(id, b.first, b.content)}, false)
	default:
		err = p.s.tryZero(id, a, off, chunk.BlockSize, false)
	}
	return err == nil, err
}

// finishRebuild is Store.finish, with the blocks that partial writes need from the pack. The caller
// holds only r.ctl.
func (p Packing) finishRebuild(r *replica) error {
	for {
		err := p.s.finish(r)
		b, packed := errors.AsType[*packedBlock](err)
		if !packed {
			return err
		}
		if err := p.read(b); err != nil {
			return err
		}
	}
}
