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
	content
	number int64
	buffer *blobBuffer
	data   []byte
	lost   bitSet // the pages that a salvage has replaced with zeros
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
			return start(func() ([]storedBlock, error) { return run, reader.readBlocks(ctx, run) })
		})
	}
	err := pipeline(ctx, runsInFlight, produce, func(run []storedBlock) error {
		for _, block := range run {
			offset := block.number * BlockSize
			r.salvage.losePages(b, block.number, block.lost)
			if begin, end := max(offset, from), min(offset+BlockSize, b.Size); begin < end {
				if err := yield(begin, block.data[begin-offset:end-offset]); err != nil {
					return err
				}
			}
			block.buffer.release()
		}
		return nil
	})
	return r.readFailed(ctx, b, err)
}

// eachRun groups the blocks of a backup into runs that one request can read, apart from their
// patches.
func (r *reader) eachRun(ctx context.Context, b *Backup, from int64, use func([]storedBlock) error) error {
	var run []storedBlock
	err := r.walkBackup(ctx, b, from, blocksIn(b.Size), func(number int64, at content) (err error) {
		if n := len(run); n == maxRunBlocks || n > 0 && !follows(run[n-1].ref, at.ref) {
			run, err = nil, use(run)
		}
		run = append(run, storedBlock{number: number, content: at})
		return err
	})
	if err != nil || len(run) == 0 {
		return err
	}
	return use(run)
}

// readRun fills in the data of a run.
func (r *reader) readRun(ctx context.Context, run []storedBlock) error {
	var blocks, patches []ref
	var patched []*storedBlock
	for i := range run {
		if blocks = append(blocks, run[i].ref); !run[i].patch.isZero() {
			patches, patched = append(patches, run[i].patch.ref), append(patched, &run[i])
		}
	}
	err := r.readBlobs(ctx, blocks, func(i int, buffer *blobBuffer, data []byte) bool {
		run[i].buffer, run[i].data = buffer, data
		return len(data) == BlockSize
	})
	if err != nil {
		return err
	}
	return r.readBlobs(ctx, patches, func(i int, buffer *blobBuffer, data []byte) bool {
		defer buffer.release()
		return patched[i].patch.apply(patched[i].data, data)
	})
}

// readBlobs passes the verified contents of up to maxRunBlocks blobs to accept, which owns the
// buffer. Adjacent blobs share a request; they stay adjacent when their pack is rewritten.
func (r *reader) readBlobs(ctx context.Context, blobs []ref, accept func(i int, buffer *blobBuffer, data []byte) bool) error {
	fetched := runBuffers.Get().(*[maxRunBlocks * maxBlobSize]byte)
	defer runBuffers.Put(fetched)
	var sealed []byte
	for i, blob := range blobs {
		if len(sealed) == 0 {
			sealed = fetched[:adjacentLength(blobs[i:])]
			if err := r.fetch(ctx, blob, sealed); err != nil {
				return err
			}
		}
		buffer := getBuffer()
		if data, ok := r.codec.openBlob(buffer, blob.digest, sealed[:blob.length]); !ok || !accept(i, buffer, data) {
			return errAltered(blob.pack)
		}
		sealed = sealed[blob.length:]
	}
	return nil
}

// adjacentLength returns the size of the first blob and of those that directly follow it.
func adjacentLength(blobs []ref) uint32 {
	length := blobs[0].length
	for i := 1; i < len(blobs) && follows(blobs[i-1], blobs[i]); i++ {
		length += blobs[i].length
	}
	return length
}
