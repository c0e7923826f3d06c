package repo

import (
	"context"
	"sync"
)

const (
	// maxRunBlocks is how many adjacent blobs one request of a restore reads.
	maxRunBlocks = 8
	// runsInFlight is how many such requests are prefetched.
	runsInFlight = 6
)

var runBuffers = sync.Pool{New: func() any { return new([maxRunBlocks * maxBlobSize]byte) }}

// storedBlock is a non-zero block of a backup.
type storedBlock struct {
	number int64
	ref    ref
	buffer *blobBuffer
	data   []byte
}

// Read passes the verified non-zero blocks of a backup to yield, in ascending order. It begins at
// offset from. The data is valid only during the call.
func (r *Repository) Read(ctx context.Context, b *Backup, from int64, yield func(offset int64, data []byte) error) error {
	if b.Err != nil {
		return b.Err
	}
	reader := r.newReader()
	produce := func(ctx context.Context, start starter[[]storedBlock]) error {
		return reader.eachRun(ctx, b, from/BlockSize, func(run []storedBlock) error {
			return start(func() ([]storedBlock, error) { return run, reader.readRun(ctx, run) })
		})
	}
	err := pipeline(ctx, runsInFlight, produce, func(run []storedBlock) error {
		for _, block := range run {
			offset := block.number * BlockSize
			if begin, end := max(offset, from), min(offset+BlockSize, b.Size); begin < end {
				if err := yield(begin, block.data[begin-offset:end-offset]); err != nil {
					return err
				}
			}
			block.buffer.release()
		}
		return nil
	})
	return r.explainMissing(ctx, b, err)
}

// eachRun groups the blocks of a backup into runs that one request can read.
func (r *reader) eachRun(ctx context.Context, b *Backup, from int64, use func([]storedBlock) error) error {
	var run []storedBlock
	err := r.walkBlocks(ctx, b.tree, from, blocksIn(b.Size), func(number int64, at ref) (err error) {
		if n := len(run); n == maxRunBlocks || n > 0 && !follows(run[n-1].ref, at) {
			run, err = nil, use(run)
		}
		run = append(run, storedBlock{number: number, ref: at})
		return err
	})
	if err != nil || len(run) == 0 {
		return err
	}
	return use(run)
}

// readRun fills in the data of a run. Live blobs stay adjacent when their pack is rewritten.
func (r *reader) readRun(ctx context.Context, run []storedBlock) error {
	buffer := runBuffers.Get().(*[maxRunBlocks * maxBlobSize]byte)
	defer runBuffers.Put(buffer)
	first, last := run[0].ref, run[len(run)-1].ref
	sealed := buffer[:last.offset+last.length-first.offset]
	if err := r.fetch(ctx, first, sealed); err != nil {
		return err
	}
	for i := range run {
		block := &run[i]
		block.buffer = getBuffer()
		data, ok := r.codec.openBlob(block.buffer, block.ref.digest, sealed[:block.ref.length])
		if !ok || len(data) != BlockSize {
			return errAltered(first.pack)
		}
		block.data, sealed = data, sealed[block.ref.length:]
	}
	return nil
}
