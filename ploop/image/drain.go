package image

import (
	"context"
	"errors"

	"pstorage/blockstore/block"
)

// A Disk in use can give up its top image: everything moves down into the image below. Meanwhile
// that is a Disk of its own, lower, and takes all writes:
//
//   - A cluster that the top still has is moved before it changes. So what the top has is as new as
//     can be, and the rest is in lower.
//   - The top forgets a cluster durably only after lower has it durably: a flush goes to lower
//     first. A crash in between leaves both, and the top's is at least as new as the last flush.

// Drain moves all data of the top image down while the disk is in use, and then works on without
// it. open opens the images below as a disk, for writing or not; only one of these is open at a
// time. commit makes the change durable, before the top's file is closed. If Drain fails, the disk
// works on as it is, and the images stay valid together.
func (d *Disk) Drain(ctx context.Context, open func(write bool) (*Disk, error), commit func() error) error {
	if d.readOnly || d.lower != nil || len(d.layers) < 2 {
		return block.ErrReadOnly
	}
	if err := d.beginDrain(open); err != nil {
		return err
	}
	for cluster := int64(0); cluster*d.cluster < d.Size(); cluster++ {
		if err := ctx.Err(); err != nil {
			return err // the disk works on, and can be drained when it is not in use
		}
		if err := d.drainCluster(cluster); err != nil {
			return err
		}
	}
	return d.endDrain(commit)
}

// beginDrain has the images below take all writes from now on.
func (d *Disk) beginDrain(open func(write bool) (*Disk, error)) error {
	defer d.lock(func(int) bool { return true })()
	if err := d.flush(); err != nil {
		return err
	}
	d.flushes.turn.Lock() // flushes use the top and lower, and no stripes
	defer d.flushes.turn.Unlock()
	var below []File
	for _, l := range d.layers[1:] {
		below = append(below, l.file)
	}
	err := closeAll(below)
	lower, opened := open(true)
	if opened == nil {
		opened = lower.ResizeExactly(d.Size())
		if opened == nil {
			d.layers, d.lower = d.layers[:1], lower
			return err
		}
		opened = errors.Join(opened, lower.Close())
	}
	reader, again := open(false)
	if again != nil {
		again = d.fail(again)
		d.layers = d.layers[:1]
		return errors.Join(err, opened, again)
	}
	d.layers = append(d.layers[:1:1], reader.layers...)
	d.noteLeases()
	return errors.Join(err, opened)
}

func (d *Disk) drainCluster(cluster int64) error {
	s := &d.stripes[cluster%stripes]
	s.Lock()
	defer s.Unlock()
	return d.moveDown(cluster)
}

// moveDown moves a cluster from the top to lower, if the top has it. The caller has its stripe.
func (d *Disk) moveDown(cluster int64) error {
	place, ok := d.top().place(cluster)
	if !ok {
		return nil
	}
	at := cluster * d.cluster
	data := make([]byte, min(d.cluster, d.Size()-at))
	if err := d.top().read(nil, data, at, place); err != nil {
		return deviceError(err)
	}
	var err error
	if block.IsZero(data) {
		err = d.lower.zeroPart(nil, at, int64(len(data)), false)
	} else {
		err = d.lower.writePart(nil, data, at)
	}
	if err == nil {
		d.table.set(cluster, 0)
	}
	return err
}

// endDrain replaces the top, which is empty, by the image below.
func (d *Disk) endDrain(commit func() error) error {
	defer d.lock(func(int) bool { return true })()
	if err := d.flush(); err != nil {
		return err
	}
	d.flushes.turn.Lock()
	defer d.flushes.turn.Unlock()
	if err := commit(); err != nil {
		return err
	}
	old := d.top().file
	d.layers, d.table, d.space, d.lower = d.lower.layers, d.lower.table, d.lower.space, nil
	d.noteLeases()
	return old.Close()
}
