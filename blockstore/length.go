package blockstore

import (
	"context"
	"fmt"
	"time"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

const (
	// maxCleared is the most bytes that one request clears when a volume is opened.
	maxCleared = 1 << 40
	// settleLimit is how long opening a volume may take that has to be cleared first.
	settleLimit = 30 * time.Second
)

// SetLength commits how long the file is, and up to where it will be written from now on (R15). The
// caller has flushed what lies below size, and made zeros of what lies beyond capacity. A zero time
// leaves the file's time of modification as it is.
func (v *Volume) SetLength(ctx context.Context, size, capacity int64, modified time.Time) error {
	return v.setLength(ctx, size, capacity, modified, false)
}

func (v *Volume) setLength(ctx context.Context, size, capacity int64, modified time.Time, moved bool) error {
	in := &metapb.SetLengthRequest{Client: v.c.me, File: v.file, Epoch: v.epoch, Size: uint64(size), Capacity: uint64(max(size, capacity)), Moved: moved}
	if !modified.IsZero() {
		in.Modified = modified.UnixNano()
	}
	if _, err := v.c.meta.SetLength(ctx, in); err != nil {
		return v.named(err)
	}
	if v.padding.end.Load() == 0 { // otherwise the device is in use, and has its size
		v.Grow(wholeBlocks(max(size, capacity)))
	}
	return nil
}

// NoteLength says how long the file is now, for snapshots: they show it at that length. It is for
// volumes opened with SetsLength.
func (v *Volume) NoteLength(size int64) { v.length.Store(size) }

// Length returns what was on record when the volume was opened with SetsLength.
func (v *Volume) Length() (size, capacity int64) { return v.opened.size, v.opened.capacity }

// notedLength returns the length for a snapshot; nil: it is on record.
func (v *Volume) notedLength() *uint64 {
	if !v.opt.SetsLength {
		return nil
	}
	size := uint64(v.length.Load())
	return &size
}

func wholeBlocks(size int64) int64 { return (size + block.Size - 1) / block.Size * block.Size }

// wholeSectors is the size of the device that shows a file of that length.
func wholeSectors(size int64) int64 {
	return (size + block.SectorSize - 1) / block.SectorSize * block.SectorSize
}

// deviceSize is the size of the device before settleLength.
func deviceSize(f *metapb.FileInfo, opt OpenOptions) int64 {
	if size := int64(f.Size); !opt.SetsLength && f.Capacity <= f.Size && !f.Small && size%block.SectorSize == 0 {
		return size
	}
	return wholeBlocks(int64(max(f.Size, f.Capacity)))
}

// settleLengthSoon is settleLength with a limit, as chunks may wait for servers that are down.
func (v *Volume) settleLengthSoon(ctx context.Context, f *metapb.FileInfo) error {
	ctx, cancel := context.WithTimeout(ctx, settleLimit)
	defer cancel()
	return v.settleLength(ctx, f)
}

// settleLength makes a block device of what a mount has left. It moves the content of a small file
// to chunks, and makes zeros of what may lie beyond the end (R15). With SetsLength, the user does
// the latter. The volume is not in use yet.
func (v *Volume) settleLength(ctx context.Context, f *metapb.FileInfo) error {
	if f.Small {
		if err := v.moveContent(ctx); err != nil {
			return fmt.Errorf("cannot move the file's contents to chunks: %w", err)
		}
	}
	size, capacity := int64(f.Size), int64(f.Capacity)
	if v.opt.SetsLength {
		if f.Small { // moving the content has left zeros beyond it
			capacity = size
		}
		v.opened.size, v.opened.capacity = size, max(size, capacity)
		v.NoteLength(size)
		return nil
	}
	whole := wholeSectors(size)
	if capacity > size {
		if err := v.clearBeyond(ctx, size); err != nil {
			return fmt.Errorf("cannot clear the data beyond the end of the file: %w", err)
		}
	}
	length := whole
	if v.opt.ReadOnly || v.opt.KeepsLength { // a reader, such as recovery, must not add bytes to the file
		length = size
	}
	if capacity > size || length != size {
		if err := v.SetLength(ctx, length, length, time.Time{}); err != nil {
			return err
		}
	}
	if v.size.Store(whole); length != whole {
		v.padding.end.Store(whole)
	}
	return nil
}

// clearBeyond makes zeros of everything from an offset on, durably.
func (v *Volume) clearBeyond(ctx context.Context, from int64) error {
	if in := from % block.Size; in != 0 {
		part := make([]byte, block.Size)
		if err := v.do(ctx, &block.Request{Op: block.Read, Offset: from - in, Length: block.Size, Data: part}); err != nil {
			return err
		}
		clear(part[in:])
		if err := v.do(ctx, &block.Request{Op: block.Write, Flags: block.UsesReserve, Offset: from - in, Length: block.Size, Data: part}); err != nil {
			return err
		}
	}
	for at, end := wholeBlocks(from), v.Size(); at < end; {
		n := min(end-at, maxCleared)
		if err := v.do(ctx, &block.Request{Op: block.Discard, Offset: at, Length: n}); err != nil {
			return err
		}
		at += n
	}
	return v.flushOwn(ctx)
}

// moveContent writes the content of a small file to chunks, and has the metadata servers forget it
// in the step in which they make a volume of the file. Until then the content there is what counts.
func (v *Volume) moveContent(ctx context.Context) error {
	rep, err := v.c.meta.ReadContent(ctx, &metapb.ReadContentRequest{File: v.file})
	if err != nil || !rep.GetSmall() {
		return err
	}
	size := int64(len(rep.Content))
	capacity := max(wholeBlocks(size), v.Size())
	if err := v.SetLength(ctx, size, capacity, time.Time{}); err != nil {
		return err
	}
	if err := v.clearBeyond(ctx, 0); err != nil {
		return err
	}
	if size > 0 {
		data := make([]byte, wholeBlocks(size))
		copy(data, rep.Content)
		if err := v.do(ctx, &block.Request{Op: block.Write, Length: int64(len(data)), Data: data}); err != nil {
			return err
		}
	}
	if err := v.flushOwn(ctx); err != nil {
		return err
	}
	return v.setLength(ctx, size, size, time.Time{}, true)
}
