package store

import (
	"errors"
	"time"

	"pstorage/cs/disk"
	"pstorage/cs/journal"
)

// # Replay in batches
//
// The records of a journal concern blocks all over the disk. So the store reads them in batches. It
// writes all changes of a batch to one file together, makes them durable with one sync, and does
// several files at once. Then it drops the batch from the journal, so that a start after an
// interruption goes on with the next.
//
// Each batch is as large as the store can apply in replayTime. Larger batches mean fewer syncs, but
// more work to repeat after an interruption. Of each record, only its position is kept in memory.

const (
	replayTime   = 15 * time.Second
	firstBatch   = 1 << 11 // records; a slow disk takes 200 per second
	leastBatch   = 1 << 8
	largestBatch = 1 << 20
)

// replayBatch is a batch of consecutive records, sorted by the files that they change.
type replayBatch struct {
	records int
	files   map[layerKey][]journal.Position
	next    journal.Position // position of the first record behind the batch
}

func newReplayBatch() *replayBatch {
	return &replayBatch{files: map[layerKey][]journal.Position{}}
}

// recordFilter calls apply for the parts of a record that are to be applied in this pass.
type recordFilter func(r *journal.Record, apply func(*journal.Record) error) error

func all(r *journal.Record, apply func(*journal.Record) error) error { return apply(r) }

// journal replays the journal, and returns the number of its records.
func (p *replayer) journal() (n uint64, err error) {
	if p.total, err = p.s.journal.Extent(); err != nil {
		return 0, err
	}
	if err := p.s.journal.SyncFile(); err != nil { // a power cut must not leave a record half applied and gone (Trim)
		return 0, err
	}
	if p.s.internal {
		if err := p.findRemnants(); err != nil {
			return 0, err
		}
	}
	p.batch = firstBatch
	if p.s.options.replayBatch > 0 {
		p.batch = p.s.options.replayBatch
	}
	if err := p.proceed(0); err != nil {
		return 0, err
	}
	n, err = p.pass(all, true)
	if errors.Is(err, disk.ErrNoSpace) {
		return p.replayOnFullDisk()
	}
	return n, err
}

// pass goes through the journal once. last says that no other pass follows, so finished batches may
// leave the journal.
func (p *replayer) pass(pick recordFilter, last bool) (n uint64, err error) {
	b := newReplayBatch()
	n, err = p.s.journal.Replay(func(r *journal.Record) error {
		if p.wanted(r) {
			key := layerKey{r.ID, r.Layer}
			b.files[key] = append(b.files[key], journal.Position{Off: r.At, Seq: r.Seq})
		}
		b.records, b.next = b.records+1, r.Next()
		if b.records < p.batch {
			return nil
		}
		full := b
		b = newReplayBatch()
		return p.finish(full, pick, last)
	})
	if err == nil && b.records > 0 {
		err = p.finish(b, pick, last)
	}
	return n, err
}

// finish applies a batch.
func (p *replayer) finish(b *replayBatch, pick recordFilter, last bool) error {
	begin := time.Now()
	list := make([]redo, 0, len(b.files))
	for key, records := range b.files {
		list = append(list, redo{key, func(apply func(*journal.Record) error) error { return p.read(records, pick, apply) }})
	}
	if err := p.all(list); err != nil || !last {
		return err
	}
	if p.s.options.replayBatch == 0 {
		p.batch = nextBatch(p.batch, time.Since(begin))
	}
	return p.s.journal.Replayed(b.next)
}

// nextBatch returns the size of the next batch, after one of this size took so long.
func nextBatch(size int, took time.Duration) int {
	switch {
	case took < replayTime/2:
		size *= 2
	case took > 2*replayTime:
		size /= 2
	}
	return min(max(size, leastBatch), largestBatch)
}

// read reads records again, and calls apply for the parts that pick selects.
func (p *replayer) read(records []journal.Position, pick recordFilter, apply func(*journal.Record) error) error {
	buf, _ := p.buffers.Get().(*[]byte)
	if buf == nil {
		buf = new([]byte)
		*buf = p.s.journal.Buffer()
	}
	defer p.buffers.Put(buf)
	for _, at := range records {
		r, err := p.s.journal.Read(at, *buf)
		if err == nil {
			err = pick(r, apply)
		}
		if err == nil {
			err = p.proceed(int64(r.Next().Off - at.Off))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// proceed reports the progress of the replay. If it returns an error, the replay must end.
func (p *replayer) proceed(bytes int64) error {
	done := p.done.Add(bytes)
	if p.s.options.Replaying == nil {
		return nil
	}
	return p.s.options.Replaying(min(done, p.total), p.total)
}
