package store

import (
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

// A sync gives the disk all dirty pages of a file at once. At a checkpoint, that is thousands of
// small requests, and the journal's writes would wait behind them. So a checkpoint writes back one
// file at a time, in steps, and the sync that follows finds little left to write.

// stepRuns is the number of runs of dirty blocks in a step. It is enough to keep an SSD busy.
const stepRuns = 64

// steps divides the dirty blocks into steps, and returns the block at which each one ends. It omits
// an incomplete last step, and returns nil if a flush may have to wait for the layer.
func (b *backlog) steps() (ends []uint32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.work.flushed || b.work.seeks < stepRuns {
		return nil
	}
	runs := 0
	for block := uint32(1); block < uint32(64*len(b.blocks)); block++ {
		if b.blocks.has(block-1) && !b.blocks.has(block) {
			if runs++; runs%stepRuns == 0 {
				ends = append(ends, block)
			}
		}
	}
	return ends
}

// stepwiseFile makes the steps a part of a file's next sync, so that a failed step is handled as a
// failed sync (R8).
type stepwiseFile struct {
	disk.File
	header chunk.Header
	steps  []uint32
	turn   chan struct{}
}

func (f *stepwiseFile) Sync() error {
	if err := f.writeBack(); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *stepwiseFile) writeBack() error {
	if len(f.steps) == 0 {
		return nil
	}
	steps := f.steps
	f.steps = nil
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-time.After(flushTime): // the disk needs a deeper queue, or another file has stalled
		return nil
	}
	from := f.header.DataOffset(0)
	for _, end := range steps {
		to := f.header.DataOffset(end)
		if err := f.AwaitWriteBack(from, to-from); err != nil {
			return err
		}
		from = to
	}
	return nil
}
