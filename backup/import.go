package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"pstorage/backup/stream"
	"pstorage/blockstore/block"
)

const (
	// checkpointInterval is how many bytes are imported between two notes.
	checkpointInterval = 256 << 20
	// maxZeros is the most bytes that one request zeroes.
	maxZeros = 256 << 20
)

var (
	// ErrGap: the stream begins beyond the data that were imported so far.
	ErrGap = errors.New("the preceding data is missing")
	// ErrSize: the volume and the stream's snapshot differ in size.
	ErrSize = errors.New("the volume size does not match")
)

// Sink is what an import writes to.
type Sink struct {
	Device block.Device
	Upto   int64 // where an earlier import has stopped: all data before are there
	// Note is called with an offset when all data before it are on stable storage.
	Note func(upto int64) error
	// Progress, if not nil, is called with the offset up to which records were read.
	Progress func(next int64)
	// Interval, if not 0, is the longest time between two notes while records arrive.
	Interval time.Duration
}

// Import writes the records of a stream to a volume. If it returns nil, it has read the stream's
// end, and all data are on stable storage. If it fails, the data verified until then are there, and
// noted. The caller must make sure that the volume has the contents of the stream's base.
func Import(ctx context.Context, s Sink, r *stream.Reader) error {
	h := r.Header()
	switch {
	case h.From > s.Upto:
		return fmt.Errorf("the export starts at byte %d, but the imported data ends at byte %d: %w", h.From, s.Upto, ErrGap)
	case h.Size != s.Device.Size():
		return fmt.Errorf("the volume has %d bytes, but the export has %d: %w", s.Device.Size(), h.Size, ErrSize)
	}
	i := &importer{Sink: s, transfers: newTransfers(), next: s.Upto, noted: time.Now()}
	err := i.run(ctx, r)
	if checkpointErr := i.checkpoint(); err == nil {
		err = checkpointErr
	}
	return err
}

// importer is one import. All data before next are written or being written.
type importer struct {
	Sink
	transfers []*transfer // a ring
	oldest    int         // index of the oldest transfer
	taken     int64       // bytes written since the last note
	noted     time.Time
	next      int64
	failed    error // of a write: there are no more notes after it
}

func (i *importer) run(ctx context.Context, r *stream.Reader) error {
	for {
		p := i.nextTransfer()
		if err := errors.Join(i.failed, context.Cause(ctx)); err != nil {
			return err
		}
		switch rec, err := r.Next(p.buffer); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case rec.Offset+rec.Length > i.Upto: // otherwise an earlier import has written it
			if err := i.apply(p, rec); err != nil {
				return err
			}
		}
	}
}

// nextTransfer returns the next transfer of the ring, once its last write is done.
func (i *importer) nextTransfer() *transfer {
	p := i.transfers[i.oldest]
	i.finish(p)
	return p
}

func (i *importer) finish(p *transfer) {
	if !p.busy {
		return
	}
	p.busy = false
	if err := p.wait(); err != nil && i.failed == nil {
		i.failed = err
	}
}

// apply starts the write of a record.
func (i *importer) apply(p *transfer, rec stream.Record) error {
	if rec.Kind == stream.Data {
		i.start(p, block.Write, rec.Offset, rec.Length)
	}
	for at, end := rec.Offset, rec.Offset+rec.Length; rec.Kind == stream.Zeros && at < end; at += maxZeros {
		i.start(i.nextTransfer(), block.WriteZeroes, at, min(maxZeros, end-at))
	}
	i.next = rec.Offset + rec.Length
	if i.Progress != nil {
		i.Progress(i.next)
	}
	if i.taken += rec.Length; i.taken < checkpointInterval && (i.Interval == 0 || time.Since(i.noted) < i.Interval) {
		return nil
	}
	return i.checkpoint()
}

func (i *importer) start(p *transfer, op block.Op, offset, length int64) {
	p.busy = true
	p.submit(i.Device, op, offset, length)
	i.oldest = (i.oldest + 1) % len(i.transfers)
}

// checkpoint waits for all writes, flushes them, and calls Note.
func (i *importer) checkpoint() error {
	for _, p := range i.transfers {
		i.finish(p)
	}
	if i.failed != nil {
		return i.failed
	}
	p := i.transfers[i.oldest]
	p.submit(i.Device, block.Flush, 0, 0)
	if i.failed = p.wait(); i.failed != nil {
		return i.failed
	}
	i.taken, i.noted = 0, time.Now()
	return i.Note(i.next)
}

// Flush makes all completed writes to a device durable.
func Flush(d block.Device) error {
	p := &transfer{done: make(chan struct{}, 1)}
	p.submit(d, block.Flush, 0, 0)
	return p.wait()
}

// ReadAt fills data from an offset of a device.
func ReadAt(d block.Device, data []byte, offset int64) error {
	p := &transfer{buffer: data, done: make(chan struct{}, 1)}
	p.submit(d, block.Read, offset, int64(len(data)))
	return p.wait()
}
