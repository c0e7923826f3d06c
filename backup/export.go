package backup

import (
	"cmp"
	"context"
	"errors"

	"pstorage/backup/stream"
	"pstorage/blockstore/block"
	"pstorage/internal/stall"
)

// Source is what an export reads.
type Source struct {
	Device  block.Device // a snapshot, which does not change
	Changed Changed      // nil: there is no base, and ranges without data get no record
	// Progress, if not nil, is called with the offset up to which records were written.
	Progress func(next int64)
	// RecordSize is the most data in a record, a power of two up to stream.MaxData. 0: that maximum.
	RecordSize int64
}

// Export writes the records of a stream, from the writer's position to the end.
func Export(ctx context.Context, s Source, w *stream.Writer) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	e := &exporter{Source: s, free: make(chan *transfer, buffers), found: make(chan pendingRecord, buffers)}
	for _, p := range newTransfers() {
		e.free <- p
	}
	from := w.Next()
	go func() {
		defer close(e.found)
		if err := e.scan(ctx, from, e.Device.Size()); err != nil {
			cancel(err)
		}
	}()
	for p := range e.found {
		if err := e.writeRecord(ctx, w, p); err != nil {
			cancel(err)
		}
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}
	return w.End()
}

// exporter is one export. The first error ends its context. Reads that were started before that are
// waited for, and not written.
type exporter struct {
	Source
	free  chan *transfer
	found chan pendingRecord // in the order of the offsets
}

// pendingRecord is a record whose data are being read.
type pendingRecord struct {
	offset, length int64
	read           *transfer // nil: zeros
}

func (e *exporter) writeRecord(ctx context.Context, w *stream.Writer, p pendingRecord) (err error) {
	if p.read != nil {
		defer func() { e.free <- p.read }()
		err = p.read.wait()
	}
	switch {
	case err != nil:
		return err
	case ctx.Err() != nil:
		return nil
	case p.read == nil:
		err = w.Zeros(p.offset, p.length)
	default:
		err = w.Data(p.offset, p.read.request.Data)
	}
	if err == nil && e.Progress != nil {
		e.Progress(w.Next())
	}
	return err
}

// scan finds the ranges that need records, and starts to read them.
func (e *exporter) scan(ctx context.Context, from, to int64) error {
	if e.Changed == nil {
		return EachExtent(ctx, e.Device.Extents, from, to, func(x block.Extent) error {
			if x.Zero {
				return nil
			}
			return e.read(ctx, x.Offset, x.Offset+x.Length)
		})
	}
	return EachExtent(ctx, e.Changed, from, to, func(x block.Extent) error {
		switch {
		case !x.Allocated:
			return nil
		case x.Zero:
			return e.send(ctx, pendingRecord{offset: x.Offset, length: x.Length})
		}
		return e.read(ctx, x.Offset, x.Offset+x.Length)
	})
}

// EachExtent calls take for all extents of a range, in order.
func EachExtent(ctx context.Context, ask Changed, from, to int64, take func(block.Extent) error) error {
	for from < to {
		list, err := ask(ctx, from, min(to-from, extentsOf), extentsAt)
		if err != nil {
			return err
		}
		stall.Progress(ctx)
		for _, x := range list {
			if err := take(x); err != nil {
				return err
			}
			from = x.Offset + x.Length
		}
	}
	return nil
}

// read starts the reads of a range. It cuts the range at multiples of the longest record, so that a
// volume is always cut in the same way.
func (e *exporter) read(ctx context.Context, from, to int64) error {
	longest := cmp.Or(e.RecordSize, stream.MaxData)
	for from < to {
		n := min(to-from, longest-from%longest)
		select {
		case p := <-e.free:
			p.submit(e.Device, block.Read, from, n)
			if err := e.send(ctx, pendingRecord{from, n, p}); err != nil {
				_ = p.wait()
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		from += n
	}
	return nil
}

func (e *exporter) send(ctx context.Context, p pendingRecord) error {
	select {
	case e.found <- p:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// AllChanged describes a device as changed throughout, so that an export replaces all of its base.
func AllChanged(d block.Device) Changed {
	return func(ctx context.Context, offset, length int64, limit int) ([]block.Extent, error) {
		list, err := d.Extents(ctx, offset, length, limit)
		for i := range list {
			list[i].Allocated = true
		}
		return list, err
	}
}

// FirstChange returns the offset of the first byte that may have changed in a snapshot of the given
// size, or -1 if none has.
func FirstChange(ctx context.Context, changed Changed, size int64) (int64, error) {
	at := int64(-1)
	err := EachExtent(ctx, changed, 0, size, func(x block.Extent) error {
		if x.Allocated {
			at = x.Offset
			return errFound
		}
		return nil
	})
	if errors.Is(err, errFound) {
		err = nil
	}
	return at, err
}

// errFound ends the search.
var errFound = errors.New("found")

// Data counts the bytes of a device of the given size that have data, or have changed, and are not
// zeros.
func Data(ctx context.Context, ask Changed, size int64) (n int64, err error) {
	err = EachExtent(ctx, ask, 0, size, func(x block.Extent) error {
		if x.Allocated && !x.Zero {
			n += x.Length
		}
		return nil
	})
	return n, err
}
