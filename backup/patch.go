package backup

import (
	"context"
	"errors"
	"io"

	"pstorage/backup/stream"
	"pstorage/blockstore/block"
)

// Patch applies changes to a device as if one after the other. Unlike the records of a stream, they
// may come in any order, overlap, and begin or end within a sector. Flush must be the last call,
// also after an error.
type Patch struct {
	ring      importer
	zerosFrom int64 // the device reads as zeros from this offset on
}

// NewPatch returns a Patch for a device that is known to read as zeros from an offset on.
func NewPatch(d block.Device, zerosFrom int64) *Patch {
	return &Patch{ring: importer{Sink: Sink{Device: d}, transfers: newTransfers()}, zerosFrom: zerosFrom}
}

// Write copies length bytes from a reader to an offset.
func (p *Patch) Write(ctx context.Context, offset, length int64, from io.Reader) error {
	for end := offset + length; offset < end; {
		n := min(end-offset, block.SectorSize-offset%block.SectorSize)
		if offset%block.SectorSize == 0 && end-offset >= block.SectorSize {
			n = min(alignDown(end)-offset, stream.MaxData)
		}
		if err := p.writePiece(ctx, offset, n, from); err != nil {
			return err
		}
		offset += n
	}
	return nil
}

func alignDown(offset int64) int64 { return offset - offset%block.SectorSize }

// writePiece writes whole sectors, or a part of one sector.
func (p *Patch) writePiece(ctx context.Context, offset, length int64, from io.Reader) error {
	start, total := alignDown(offset), max(length, block.SectorSize)
	t, err := p.reserve(ctx, start, total)
	if err == nil && length < total {
		err = ReadAt(p.ring.Device, t.buffer[:total], start)
	}
	if err == nil {
		_, err = io.ReadFull(from, t.buffer[offset-start:][:length])
	}
	if err != nil || start >= p.zerosFrom && block.IsZero(t.buffer[:total]) {
		return err
	}
	p.zerosFrom = max(p.zerosFrom, start+total)
	p.ring.start(t, block.Write, start, total)
	return nil
}

// reserve returns a free transfer once no request for a range is in flight.
func (p *Patch) reserve(ctx context.Context, offset, length int64) (*transfer, error) {
	p.await(offset, length)
	t := p.ring.nextTransfer()
	return t, errors.Join(p.ring.failed, context.Cause(ctx))
}

func (p *Patch) await(offset, length int64) {
	for _, t := range p.ring.transfers {
		if t.busy && t.request.Offset < offset+length && offset < t.request.Offset+t.request.Length {
			p.ring.finish(t)
		}
	}
}

// Zero makes a range read as zeros. The work depends on the data in the range, not on its length.
func (p *Patch) Zero(ctx context.Context, offset, length int64) error {
	end := min(offset+length, p.zerosFrom)
	if offset >= end {
		return nil
	}
	first := min(alignDown(offset+block.SectorSize-1), end)
	last := max(alignDown(end), first)
	if err := p.Write(ctx, offset, first-offset, zeros{}); err != nil {
		return err
	}
	if err := p.Write(ctx, last, end-last, zeros{}); err != nil {
		return err
	}
	if last-first <= stream.MaxData { // cheaper than asking for the extents
		return p.zeroSectors(ctx, first, last)
	}
	p.await(first, last-first)
	return EachExtent(ctx, p.ring.Device.Extents, first, last, func(x block.Extent) error {
		if x.Zero {
			return nil
		}
		return p.zeroSectors(ctx, x.Offset, min(x.Offset+x.Length, last))
	})
}

func (p *Patch) zeroSectors(ctx context.Context, offset, end int64) error {
	for ; offset < end; offset += maxZeros {
		length := min(end-offset, maxZeros)
		t, err := p.reserve(ctx, offset, length)
		if err != nil {
			return err
		}
		p.ring.start(t, block.WriteZeroes, offset, length)
	}
	return nil
}

// Flush waits for all changes, and makes them durable.
func (p *Patch) Flush() error {
	p.await(0, p.ring.Device.Size())
	if p.ring.failed != nil {
		return p.ring.failed
	}
	return Flush(p.ring.Device)
}

// zeros is an endless source of zeros.
type zeros struct{}

// Read implements io.Reader.
func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}
