package image

import (
	"sync"

	"pstorage/blockstore/block"
)

func (d *Disk) writePart(by *block.Request, p []byte, at int64) error {
	s := &d.stripes[at/d.cluster%stripes]
	s.RLock()
	if place, ok := d.top().place(at / d.cluster); ok && d.lower == nil {
		defer s.RUnlock()
		d.bitmaps.mark(at, int64(len(p)))
		_, err := fileFor(by, d.top().file).WriteAt(p, place+at%d.cluster)
		return deviceError(err)
	}
	s.RUnlock()
	s.Lock()
	defer s.Unlock()
	return d.write(by, p, at)
}

// write stores a part of a cluster, whose stripe the caller has.
func (d *Disk) write(by *block.Request, p []byte, at int64) error {
	top := d.top()
	d.bitmaps.mark(at, int64(len(p)))
	if d.lower != nil {
		if err := d.moveDown(at / d.cluster); err != nil {
			return err
		}
		return d.lower.writePart(by, p, at)
	}
	if place, ok := top.place(at / d.cluster); ok {
		_, err := fileFor(by, top.file).WriteAt(p, place+at%d.cluster)
		return deviceError(err)
	}
	if top.raw {
		return block.ErrRange
	}
	return d.allocate(by, at/d.cluster, func(place int64) error {
		if int64(len(p)) < d.cluster {
			if err := d.copyUp(by, at/d.cluster, place); err != nil {
				return err
			}
		}
		_, err := fileFor(by, top.file).WriteAt(p, place+at%d.cluster)
		return err
	})
}

// allocate gives a cluster a place in the top image, once fill has written its data there. The
// caller has the stripe.
func (d *Disk) allocate(by *block.Request, cluster int64, fill func(place int64) error) error {
	place, err := d.space.take(by)
	if err != nil {
		return deviceError(err)
	}
	if err := fill(place); err != nil {
		d.space.mu.Lock()
		d.space.free = append(d.space.free, place)
		d.space.mu.Unlock()
		return deviceError(err)
	}
	d.table.set(cluster, place)
	return nil
}

// piece is how much of a cluster is copied at a time.
const piece = 256 << 10

var pieces = sync.Pool{New: func() any { return new([piece]byte) }}

// copyUp copies what the lower layers have of a cluster to a place that reads as zeros.
func (d *Disk) copyUp(by *block.Request, cluster, place int64) error {
	if _, _, found := d.find(cluster, 1); !found {
		return nil
	}
	buffer := pieces.Get().(*[piece]byte)
	defer pieces.Put(buffer)
	for done := int64(0); done < d.cluster; done += piece {
		p := buffer[:min(piece, d.cluster-done)]
		if err := d.readFrom(by, p, cluster*d.cluster+done, 1); err != nil {
			return err
		}
		if block.IsZero(p) {
			continue
		}
		if _, err := fileFor(by, d.top().file).WriteAt(p, place+done); err != nil {
			return err
		}
	}
	return nil
}

// zeroPart makes a part of a cluster read as zeros. keep: its space stays reserved.
func (d *Disk) zeroPart(by *block.Request, at, length int64, keep bool) error {
	s := &d.stripes[at/d.cluster%stripes]
	s.Lock()
	defer s.Unlock()
	return d.zero(by, at, length, keep)
}

// zero is zeroPart for a caller who has the stripe.
func (d *Disk) zero(by *block.Request, at, length int64, keep bool) error {
	top, cluster := d.top(), at/d.cluster
	if d.lower != nil {
		d.bitmaps.mark(at, length)
		if err := d.moveDown(cluster); err != nil {
			return err
		}
		return d.lower.zeroPart(by, at, length, keep)
	}
	place, mine := top.place(cluster)
	_, _, below := d.find(cluster, 1)
	whole := at%d.cluster == 0 && (length == d.cluster || at+length == d.Size())
	if mine || below {
		d.bitmaps.mark(at, length)
	}
	switch {
	case !mine && !below:
		return nil
	case mine && keep:
		return deviceError(writeZeros(fileFor(by, top.file), place+at%d.cluster, length))
	case mine && whole && !below && !top.raw:
		d.table.set(cluster, 0)
		return nil
	case mine:
		return deviceError(fileFor(by, top.file).Zero(place+at%d.cluster, length))
	case whole:
		return d.allocate(by, cluster, func(int64) error { return nil })
	}
	return d.allocate(by, cluster, func(place int64) error {
		if err := d.copyUp(by, cluster, place); err != nil {
			return err
		}
		return fileFor(by, top.file).Zero(place+at%d.cluster, length)
	})
}
