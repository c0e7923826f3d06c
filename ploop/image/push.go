package image

import (
	"errors"

	"pstorage/blockstore/block"
)

// Push puts an empty image above the others while the disk is in use. It holds all requests back,
// makes everything durable, and calls commit, which tells whether the new image is to be used from
// now on. The image below is closed then, but stays open here for reading. In any case the file is
// the Disk's.
func (d *Disk) Push(file File, commit func() (bool, error)) error {
	l, err := openLayer(file)
	if err == nil && l.head.Size != d.Size() {
		err = damaged("image size %d does not match the parent image's size %d", l.head.Size, d.Size())
	}
	if err == nil && d.readOnly {
		err = block.ErrReadOnly
	}
	if err != nil {
		return errors.Join(err, file.Close())
	}
	defer d.lock(func(int) bool { return true })()
	if d.lower != nil {
		return errors.Join(ErrBusy, file.Close())
	}
	if err := d.flush(); err != nil {
		return errors.Join(err, file.Close())
	}
	d.flushes.turn.Lock() // flushes use the top, and no stripes
	defer d.flushes.turn.Unlock()
	done, err := commit()
	if !done {
		return errors.Join(err, file.Close())
	}
	return errors.Join(err, d.push(l))
}

// push makes a layer the top. From here on, an error means that nothing can be written any more.
func (d *Disk) push(l *layer) error {
	old := d.top()
	d.layers = append([]*layer{l}, d.layers...)
	d.noteLeases()
	err := d.closeLayer(old)
	if err == nil {
		err = d.prepare(false)
	}
	if err != nil {
		err = d.fail(err)
	}
	return err
}

// closeLayer marks an image as closed that was the top.
func (d *Disk) closeLayer(l *layer) error {
	if !l.raw {
		l.head.state = stateClosed
		if _, err := l.file.WriteAt(l.head.encode(), 0); err != nil {
			return err
		}
	}
	if err := l.file.Sync(); err != nil {
		return err
	}
	if s, ok := l.file.(interface{ Share() error }); ok {
		return s.Share()
	}
	return nil
}
