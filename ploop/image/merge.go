package image

import (
	"bytes"
	"context"
	"errors"

	"pstorage/blockstore/block"
)

// Merge takes over all data of an image that lies above this disk, its size and its bitmaps. If
// there is no image below this disk (lowest), zeros need no space. Otherwise zeros are stored, as
// they may hide what is below.
//
// The disk has to be open without the images below it. If Merge is interrupted, it can be begun
// again: what is read through the upper image stays the same all the time. That one is open for
// reading, also without the images below it, and Merge closes it.
func (d *Disk) Merge(u *Disk, lowest bool) (err error) {
	defer func() { err = errors.Join(err, u.Close()) }()
	if u.cluster != d.cluster {
		return damaged("cluster size %d differs from the parent image's cluster size %d", u.cluster, d.cluster)
	}
	if err := d.ResizeExactly(u.Size()); err != nil {
		return err
	}
	buffer := make([]byte, d.cluster)
	for at := int64(0); at < u.Size(); at += d.cluster {
		place, ok := u.top().place(at / d.cluster)
		if !ok {
			continue
		}
		data := buffer[:min(d.cluster, u.Size()-at)]
		if err := u.top().read(nil, data, at, place); err != nil {
			return deviceError(err)
		}
		if err := d.mergeCluster(data, at, lowest); err != nil {
			return err
		}
	}
	d.TakeBitmaps(u)
	return d.flush()
}

func (d *Disk) mergeCluster(data []byte, at int64, lowest bool) error {
	if failed := d.failed.Load(); failed != nil {
		return *failed
	}
	s := &d.stripes[at/d.cluster%stripes]
	s.Lock()
	defer s.Unlock()
	if len(bytes.TrimLeft(data, "\x00")) > 0 {
		return d.write(nil, data, at)
	}
	place, mine := d.top().place(at / d.cluster)
	switch {
	case lowest:
		return d.zero(nil, at, int64(len(data)), false)
	case mine:
		return deviceError(d.top().file.Zero(place, d.cluster))
	case d.top().raw:
		return block.ErrRange
	}
	return d.allocate(nil, at/d.cluster, func(int64) error { return nil })
}

// Preallocate gives each cluster its space, so that no later write fails for want of it.
func (d *Disk) Preallocate() error {
	for at := int64(0); at < d.Size(); at += d.cluster {
		if err := d.preallocate(at / d.cluster); err != nil {
			return err
		}
	}
	return d.flush()
}

func (d *Disk) preallocate(cluster int64) error {
	s := &d.stripes[cluster%stripes]
	s.Lock()
	defer s.Unlock()
	if _, mine := d.top().place(cluster); mine {
		return nil
	}
	return d.allocate(nil, cluster, func(place int64) error {
		if err := writeZeros(d.top().file, place, d.cluster); err != nil {
			return err
		}
		return d.copyUp(nil, cluster, place)
	})
}

// CopyFrom copies what another disk has, which is no larger, to this one, which is empty.
func (d *Disk) CopyFrom(ctx context.Context, from *Disk) error {
	buffer := make([]byte, piece)
	for cluster := int64(0); cluster*from.cluster < from.Size(); cluster++ {
		if !from.stored(cluster) {
			continue
		}
		for at, end := cluster*from.cluster, min((cluster+1)*from.cluster, from.Size()); at < end; at += piece {
			if err := ctx.Err(); err != nil {
				return err
			}
			data := buffer[:min(piece, end-at)]
			if _, err := from.ReadAt(data, at); err != nil {
				return err
			}
			if block.IsZero(data) {
				continue
			}
			if _, err := d.WriteAt(data, at); err != nil {
				return err
			}
		}
	}
	return nil
}
