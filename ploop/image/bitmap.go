package image

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
)

const (
	// maxBitmap is the largest dirty bitmap, in bytes.
	maxBitmap = 64 << 20
	// maxBitmaps is the most bytes that are loaded for all bitmaps of an image.
	maxBitmaps = 4 * maxBitmap
)

// Bitmap says which parts of a disk were written since it was made: one bit for each Granularity
// bytes. It is kept with the image while that is closed, and lost if a user of the image crashes or
// does not know bitmaps: then a backup has to read everything.
type Bitmap struct {
	ID          [16]byte
	Granularity int64 // a power of two

	mu   sync.Mutex
	bits []byte
}

func (b *Bitmap) mark(offset, length int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for n := offset / b.Granularity; n <= (offset+length-1)/b.Granularity && n/8 < int64(len(b.bits)); n++ {
		b.bits[n/8] |= 1 << (n % 8)
	}
}

// resize fits the bitmap to a disk. What is added counts as written if the disk had a size before.
func (b *Bitmap) resize(size int64) error {
	length := bitmapLength(size, b.Granularity)
	if length > maxBitmap {
		return fmt.Errorf("%w: invalid bitmap of %d bytes", ErrLimit, length)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.bits = append(b.bits, make([]byte, max(0, length-int64(len(b.bits))))...)[:length]
	return nil
}

func bitmapLength(size, granularity int64) int64 {
	return ((size+granularity-1)/granularity + 7) / 8
}

// bitmaps are the bitmaps of an open disk.
type bitmaps struct {
	mu     sync.RWMutex
	all    []*Bitmap
	loaded int64 // bytes that were read from the image
}

func (b *bitmaps) mark(offset, length int64) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for _, bitmap := range b.all {
		bitmap.mark(offset, length)
	}
}

// Bitmaps returns the disk's dirty bitmaps.
func (d *Disk) Bitmaps() []*Bitmap {
	d.bitmaps.mu.RLock()
	defer d.bitmaps.mu.RUnlock()
	return slices.Clone(d.bitmaps.all)
}

// RemoveBitmap ends a dirty bitmap.
func (d *Disk) RemoveBitmap(id [16]byte) {
	d.bitmaps.mu.Lock()
	defer d.bitmaps.mu.Unlock()
	d.bitmaps.all = slices.DeleteFunc(d.bitmaps.all, func(b *Bitmap) bool { return b.ID == id })
}

// TakeBitmaps takes over the bitmaps of another disk of the same size, in place of its own.
func (d *Disk) TakeBitmaps(from *Disk) {
	taken := from.Bitmaps()
	from.bitmaps.mu.Lock()
	from.bitmaps.all = nil
	from.bitmaps.mu.Unlock()
	d.bitmaps.mu.Lock()
	defer d.bitmaps.mu.Unlock()
	d.bitmaps.all = taken
}

// loadBitmaps reads the bitmaps of the top image. Those that cannot be read are dropped, as the
// format demands, unless they are marked as necessary.
func (d *Disk) loadBitmaps() error {
	top := d.top()
	if top.raw || top.head.extension == 0 || top.head.state != stateExtension {
		return nil
	}
	extension := make([]byte, d.cluster)
	if err := readFull(top.file, extension, top.head.extension); err != nil {
		return nil
	}
	features, err := decodeExtension(extension)
	if err != nil {
		return nil
	}
	for _, f := range features {
		switch err := d.loadBitmap(f); {
		case err == nil, d.readOnly:
		case f.flags&featureNecessary != 0, f.magic != magicBitmap && f.flags&featureTransit != 0:
			return fmt.Errorf("%w: %#x", ErrKept, f.magic)
		}
	}
	return nil
}

// loadBitmap adds a stored bitmap to the disk.
func (d *Disk) loadBitmap(f feature) error {
	if f.magic != magicBitmap {
		return errExtension
	}
	s, err := decodeBitmap(f.data)
	if err != nil {
		return err
	}
	b := &Bitmap{ID: s.id, Granularity: int64(s.granularity) * sector}
	size := d.Size()
	if b.Granularity == 0 || b.Granularity&(b.Granularity-1) != 0 || s.sectors != uint64(size/sector) {
		return errExtension
	}
	length := bitmapLength(size, b.Granularity)
	if length > min(maxBitmap, maxBitmaps-d.bitmaps.loaded) || int64(len(s.parts)) != (length+d.cluster-1)/d.cluster {
		return errExtension
	}
	b.bits, d.bitmaps.loaded = make([]byte, length), d.bitmaps.loaded+length
	for i, part := range s.parts {
		bits := b.bits[int64(i)*d.cluster:]
		bits = bits[:min(int64(len(bits)), d.cluster)]
		if err := d.loadPart(bits, part); err != nil {
			return err
		}
	}
	d.bitmaps.all = append(d.bitmaps.all, b)
	return nil
}

func (d *Disk) loadPart(bits []byte, part uint64) error {
	switch {
	case part == 0:
	case part == 1:
		copy(bits, bytes.Repeat([]byte{0xff}, len(bits)))
	case part > 1<<62/sector:
		return errExtension
	default:
		return readFull(d.top().file, bits, int64(part)*sector)
	}
	return nil
}

// storeBitmaps writes the bitmaps, and returns where the extension is; 0: there is none.
func (d *Disk) storeBitmaps() (int64, error) {
	var features []feature
	for _, b := range d.Bitmaps() {
		s := storedBitmap{sectors: uint64(d.Size() / sector), id: b.ID, granularity: uint32(b.Granularity / sector)}
		for bits := range slices.Chunk(b.bits, int(d.cluster)) {
			part, err := d.storePart(bits)
			if err != nil {
				return 0, err
			}
			s.parts = append(s.parts, part)
		}
		features = append(features, feature{magic: magicBitmap, data: s.encode()})
	}
	if len(features) == 0 {
		return 0, nil
	}
	extension, err := encodeExtension(features, d.cluster)
	if err != nil {
		return 0, err
	}
	place, err := d.space.take(nil)
	if err != nil {
		return 0, err
	}
	_, err = d.top().file.WriteAt(extension, place)
	return place, err
}

func (d *Disk) storePart(bits []byte) (uint64, error) {
	if len(bytes.TrimLeft(bits, "\x00")) == 0 {
		return 0, nil
	}
	if len(bytes.TrimLeft(bits, "\xff")) == 0 {
		return 1, nil
	}
	place, err := d.space.take(nil)
	if err != nil {
		return 0, err
	}
	_, err = d.top().file.WriteAt(bits, place)
	return uint64(place / sector), err
}
