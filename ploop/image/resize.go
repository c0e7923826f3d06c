package image

import "pstorage/blockstore/block"

// Resize changes the size of the disk, which may be in use. The size is rounded up to whole
// clusters. What is added reads as zeros.
func (d *Disk) Resize(size int64) error { return d.resize(size, d.cluster) }

// ResizeExactly is Resize, but rounds up to whole sectors only. Other software creates disks that
// end within a cluster.
func (d *Disk) ResizeExactly(size int64) error { return d.resize(size, sector) }

func (d *Disk) resize(size, unit int64) error {
	if d.readOnly {
		return block.ErrReadOnly
	}
	defer d.lock(func(int) bool { return true })()
	if d.lower != nil {
		return ErrBusy
	}
	if err := d.flush(); err != nil {
		return err
	}
	old, top := d.Size(), d.top()
	if top.raw {
		return d.resizeRaw(roundUp(size, sector))
	}
	head, err := top.head.sized(size, unit)
	if err != nil || head.Size == old {
		return err
	}
	if head.Size > old {
		err = d.grow(head)
	} else {
		err = d.shrink(head)
	}
	if err != nil {
		return d.fail(err) // table, header and memory may differ
	}
	return d.sizedBitmaps(old)
}

func (d *Disk) resizeRaw(size int64) error {
	if size <= 0 || size > MaxClusters*d.cluster {
		return ErrLimit
	}
	if err := d.top().file.Truncate(size); err != nil {
		return deviceError(err)
	}
	d.top().head.Size, d.top().head.entries = size, (size+d.cluster-1)/d.cluster
	d.size.Store(size)
	return d.flush()
}

// grow prepares everything behind the end of the present table, which nobody reads before the
// header says that it is longer.
func (d *Disk) grow(head Header) error {
	top, old := d.top(), d.top().head
	if rest := roundUp(old.Size, d.cluster) - old.Size; rest > 0 {
		if err := d.zero(nil, old.Size, rest, false); err != nil {
			return err
		}
	}
	if err := d.vacate(head.DataStart); err != nil {
		return err
	}
	if err := writeZeros(top.file, old.tableEnd(), head.tableEnd()-old.tableEnd()); err != nil {
		return err
	}
	d.table.mu.Lock()
	top.table.resize(head.entries)
	d.table.mu.Unlock()
	for cluster := old.entries; cluster < head.entries; cluster++ { // lower images may be larger
		if _, _, below := d.find(cluster, 1); below {
			if err := d.allocate(nil, cluster, func(int64) error { return nil }); err != nil {
				return err
			}
		}
	}
	if err := d.flushNow(); err != nil {
		return err
	}
	return d.adopt(head)
}

// vacate moves all data away that lie before a place, so that the table can grow until there.
func (d *Disk) vacate(start int64) error {
	top := d.top()
	if start == top.head.DataStart {
		return nil
	}
	d.space.skip(start)
	for cluster := range top.table.allocated() {
		from, _ := top.place(cluster)
		if from >= start {
			continue
		}
		err := d.allocate(nil, cluster, func(to int64) error { return copyRange(top.file, from, to, d.cluster) })
		if err != nil {
			return err
		}
	}
	if err := d.flushNow(); err != nil {
		return err
	}
	d.space.skip(start) // the flush has given the old places back
	return nil
}

func copyRange(f File, from, to, length int64) error {
	buffer := pieces.Get().(*[piece]byte)
	defer pieces.Put(buffer)
	for done := int64(0); done < length; done += piece {
		p := buffer[:min(piece, length-done)]
		if err := readFull(f, p, from+done); err != nil {
			return err
		}
		if _, err := f.WriteAt(p, to+done); err != nil {
			return err
		}
	}
	return nil
}

// shrink frees what is cut off once the header no longer has it.
func (d *Disk) shrink(head Header) error {
	top := d.top()
	var freed []int64
	for cluster := head.entries; cluster < top.head.entries; cluster++ {
		if place, ok := top.place(cluster); ok {
			freed = append(freed, place)
		}
	}
	if err := d.adopt(head); err != nil {
		return err
	}
	d.table.mu.Lock()
	top.table.resize(head.entries)
	d.table.mu.Unlock()
	return d.space.give(freed)
}

// adopt makes a header the image's. No flush may write the old one after it.
func (d *Disk) adopt(head Header) error {
	d.flushes.turn.Lock()
	defer d.flushes.turn.Unlock()
	d.top().head = head
	d.size.Store(head.Size)
	return d.writeHeader()
}

func (d *Disk) sizedBitmaps(old int64) error {
	for _, b := range d.Bitmaps() {
		if err := b.resize(d.Size()); err != nil {
			d.RemoveBitmap(b.ID)
		} else if added := d.Size() - old; added > 0 {
			b.mark(old, added)
		}
	}
	return nil
}
