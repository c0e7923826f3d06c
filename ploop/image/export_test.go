package image

import "fmt"

// Dirty tells whether something in a range may have been written.
func (b *Bitmap) Dirty(offset, length int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for n := offset / b.Granularity; n <= (offset+length-1)/b.Granularity; n++ {
		if n/8 >= int64(len(b.bits)) || b.bits[n/8]&(1<<(n%8)) != 0 {
			return true
		}
	}
	return false
}

// AddBitmap begins a dirty bitmap, in place of one with the same id.
func (d *Disk) AddBitmap(id [16]byte, granularity int64) error {
	if granularity < sector || granularity&(granularity-1) != 0 || granularity > 1<<31 {
		return fmt.Errorf("%w: a bitmap with %d bytes for each bit", ErrLimit, granularity)
	}
	b := &Bitmap{ID: id, Granularity: granularity}
	if err := b.resize(d.Size()); err != nil {
		return err
	}
	d.RemoveBitmap(id)
	d.bitmaps.mu.Lock()
	defer d.bitmaps.mu.Unlock()
	d.bitmaps.all = append(d.bitmaps.all, b)
	return nil
}
