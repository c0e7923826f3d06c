package store

import (
	"sync/atomic"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/journal"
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

	progress *checkpointProgress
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
	for i, end := range steps {
		to := f.header.DataOffset(end)
		if err := f.AwaitWriteBack(from, to-from); err != nil {
			return err
		}
		from = to
		f.progress.step(i, len(steps))
	}
	return nil
}

// fileParts is the resolution of a checkpoint's progress within a file.
const fileParts = 64

// checkpointProgress tells the journal how far a checkpoint is, which gives writers its space at
// that rate. If only whole files counted, they would stall for each one.
type checkpointProgress struct {
	journal         *journal.Journal
	all             int
	synced, stepped atomic.Int64 // parts
}

// beginProgress lets writers use one file's share of the space in advance.
func beginProgress(j *journal.Journal, files int) *checkpointProgress {
	p := &checkpointProgress{journal: j, all: (files+1)*fileParts - 1}
	j.Proceeds(0, p.all)
	p.report(0)
	return p
}

func (p *checkpointProgress) report(parts int64) {
	p.journal.Proceeds(min(int(parts)+fileParts-1, p.all), p.all)
}

func (p *checkpointProgress) file() { p.report(p.synced.Add(fileParts)) }

// step counts step i of a file's n. p is nil outside a checkpoint.
func (p *checkpointProgress) step(i, n int) {
	if p != nil {
		p.report(p.stepped.Add(int64((i+1)*fileParts/n - i*fileParts/n)))
	}
}
