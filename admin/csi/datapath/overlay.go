package datapath

import (
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"os"
	"sync"

	"pstorage/blockstore/block"
)

// The sizes in an overlay file. The package's documentation has the format.
const (
	headerSize      = 8
	slotSize        = headerSize + block.Size
	sectorsPerBlock = block.Size / block.SectorSize
)

// overlay stores the writes to a read-only volume in a local file.
type overlay struct {
	file *os.File

	mu    sync.RWMutex
	slots map[int64]slot // by block number
	end   int64          // of the last slot
}

type slot struct {
	offset  int64 // in the file
	sectors uint8
}

// openOverlay opens an overlay file. The flags are added to those of os.OpenFile.
func openOverlay(path string, flags int) (*overlay, error) {
	file, err := os.OpenFile(path, os.O_RDWR|flags, 0o600)
	if err != nil {
		return nil, err
	}
	o := &overlay{file: file, slots: map[int64]slot{}}
	if err := o.load(); err != nil {
		file.Close()
		return nil, err
	}
	return o, nil
}

func (o *overlay) load() error {
	info, err := o.file.Stat()
	if err != nil {
		return err
	}
	for header := make([]byte, headerSize); o.end < info.Size(); o.end += slotSize {
		if _, err := o.file.ReadAt(header, o.end); err != nil {
			return err
		}
		if h := binary.LittleEndian.Uint64(header); uint8(h) != 0 {
			o.slots[int64(h>>sectorsPerBlock)] = slot{o.end, uint8(h)}
		}
	}
	return nil
}

// span is the part of a range that lies in one block.
type span struct {
	number     int64 // of the block
	start, end int64 // in the block
	at         int64 // position in the range
}

func spans(offset, length int64) iter.Seq[span] {
	return func(yield func(span) bool) {
		for at := int64(0); at < length; {
			start := (offset + at) % block.Size
			s := span{(offset + at) / block.Size, start, min(block.Size, start+length-at), at}
			if !yield(s) {
				return
			}
			at += s.end - s.start
		}
	}
}

func (s span) sectors() uint8 {
	return uint8(uint(1)<<(s.end/block.SectorSize) - uint(1)<<(s.start/block.SectorSize))
}

// overlaps reports whether any sector of a range was written.
func (o *overlay) overlaps(offset, length int64) bool {
	o.mu.RLock()
	defer o.mu.RUnlock()
	for s := range spans(offset, length) {
		if o.slots[s.number].sectors&s.sectors() != 0 {
			return true
		}
	}
	return false
}

// patch replaces the sectors of the volume's data that were written.
func (o *overlay) patch(data []byte, offset int64) error {
	o.mu.RLock()
	defer o.mu.RUnlock()
	for s := range spans(offset, int64(len(data))) {
		stored := o.slots[s.number]
		for start := s.start; start < s.end; start += block.SectorSize {
			if stored.sectors&(1<<(start/block.SectorSize)) == 0 {
				continue
			}
			if _, err := o.file.ReadAt(data[s.at+start-s.start:][:block.SectorSize], stored.offset+headerSize+start); err != nil {
				return err
			}
		}
	}
	return nil
}

var zeros [block.Size]byte

// write stores data, or zeros if data is nil.
func (o *overlay) write(data []byte, offset, length int64) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for s := range spans(offset, length) {
		part := zeros[s.start:s.end]
		if data != nil {
			part = data[s.at:][:len(part)]
		}
		stored, exists := o.slots[s.number]
		if !exists {
			stored.offset = o.end
		}
		if _, err := o.file.WriteAt(part, stored.offset+headerSize+s.start); err != nil {
			return err
		}
		stored.sectors |= s.sectors()
		header := binary.LittleEndian.AppendUint64(nil, uint64(s.number)<<sectorsPerBlock|uint64(stored.sectors))
		if _, err := o.file.WriteAt(header, stored.offset); err != nil {
			return err
		}
		o.slots[s.number], o.end = stored, max(o.end, stored.offset+slotSize)
	}
	return nil
}

// overlaidDevice is a read-only volume that appears writable.
type overlaidDevice struct {
	block.Device
	overlay *overlay
	running sync.WaitGroup
}

// Submit implements block.Device.
func (d *overlaidDevice) Submit(batch []*block.Request) {
	var direct []*block.Request
	for _, r := range batch {
		if r.Err = block.Check(r, d.Size()); r.Err == nil && r.Op == block.Read && !d.overlay.overlaps(r.Offset, r.Length) {
			direct = append(direct, r)
			continue
		}
		d.running.Go(func() {
			if r.Err == nil {
				r.Err = d.serve(r)
			}
			r.Done.Complete([]*block.Request{r})
		})
	}
	if len(direct) > 0 {
		d.Device.Submit(direct)
	}
}

// completion passes on the result of one request.
type completion chan error

// Complete implements block.Completer.
func (c completion) Complete(batch []*block.Request) { c <- batch[0].Err }

func (d *overlaidDevice) serve(r *block.Request) (err error) {
	switch r.Op {
	case block.Read:
		done := make(completion, 1)
		d.Device.Submit([]*block.Request{{Op: block.Read, Offset: r.Offset, Length: r.Length, Data: r.Data, Done: done}})
		if err := <-done; err != nil {
			return err
		}
		err = d.overlay.patch(r.Data, r.Offset)
	case block.Write:
		err = d.overlay.write(r.Data, r.Offset, r.Length)
	case block.WriteZeroes, block.Discard:
		err = d.overlay.write(nil, r.Offset, r.Length)
	case block.Flush:
	default:
		return fmt.Errorf("%v on an overlay: %w", r.Op, block.ErrInvalid)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", block.ErrIO, err)
	}
	return nil
}

// Extents reports everything as data, because the overlay can fill the volume's holes.
func (d *overlaidDevice) Extents(_ context.Context, offset, length int64, _ int) ([]block.Extent, error) {
	return []block.Extent{{Offset: offset, Length: length, Allocated: true}}, nil
}

// Close closes the volume, but not the overlay, which other connections share.
func (d *overlaidDevice) Close() error {
	err := d.Device.Close()
	d.running.Wait()
	return err
}
