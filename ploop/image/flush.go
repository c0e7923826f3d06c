package image

import (
	"errors"
	"sync"

	"pstorage/blockstore/block"
)

// flusher lets flushes that wait for their turn share one.
type flusher struct {
	turn sync.Mutex
	mu   sync.Mutex
	next *round
}

// round is a flush that has not begun, or has ended when done is closed.
type round struct {
	done chan struct{}
	err  error
}

// do has one of the callers call flush, so that it begins after all of their calls have.
func (f *flusher) do(flush func() error) error {
	f.mu.Lock()
	r := f.next
	if r != nil {
		f.mu.Unlock()
		<-r.done
		return r.err
	}
	r = &round{done: make(chan struct{})}
	f.next = r
	f.mu.Unlock()

	f.turn.Lock()
	defer f.turn.Unlock()
	f.mu.Lock()
	f.next = nil
	f.mu.Unlock()
	r.err = flush()
	close(r.done)
	return r.err
}

// Flush makes everything durable that was written before. It fails once with block.ErrLostWrites if
// a user goes on here who may have lost writes.
func (d *Disk) Flush() error {
	if err := d.flush(); err != nil {
		return err
	}
	return d.losses.report()
}

func (d *Disk) flush() error {
	if d.readOnly {
		return nil
	}
	return d.flushes.do(d.flushNow)
}

func (d *Disk) flushNow() error {
	if failed := d.failed.Load(); failed != nil {
		return *failed
	}
	err := d.commit()
	if err != nil && !errors.Is(err, errTableFull) {
		err = d.fail(err)
	}
	return err
}

// errTableFull fails a flush that can be repeated. The file has each entry in its old or its new
// state, as after a crash, and both are valid.
var errTableFull = noSpaceError{errors.New("cannot write the allocation table: no space left")}

// commit writes what has changed in the table, after the data and before it frees anything.
func (d *Disk) commit() error {
	file := d.top().file
	if d.top().raw {
		return file.Sync()
	}
	c := d.table.take()
	if d.lower != nil { // after that: what the top has forgotten by now is in lower
		if err := d.lower.flush(); err != nil {
			return err
		}
	}
	if err := file.Sync(); err != nil {
		return err
	}
	if len(c.groups) == 0 {
		d.table.written()
		return nil
	}
	for _, g := range c.groups {
		_, err := file.WriteAt(g.bytes, g.at)
		if errors.Is(deviceError(err), block.ErrNoSpace) {
			d.table.putBack(c)
			return errTableFull
		}
		if err != nil {
			return err
		}
	}
	if err := file.Sync(); err != nil {
		return err
	}
	d.table.written()
	return d.space.give(c.freed)
}

// losses is what block.Lossy is about. An image loses writes only when its process ends: that shows
// in an image that was not closed. So who comes from there has one flush fail.
type losses struct {
	mu     sync.Mutex
	before bool // the last user of the image did not close it
	tell   bool // the next flush has to fail
}

func (l *losses) report() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.tell {
		return nil
	}
	l.tell = false
	return block.ErrLostWrites
}

// OnLoss implements block.Lossy. Nothing is lost while the Disk is open.
func (d *Disk) OnLoss(func()) (stop func()) { return func() {} }

// Unheard implements block.Lossy.
func (d *Disk) Unheard() {
	d.losses.mu.Lock()
	defer d.losses.mu.Unlock()
	d.losses.tell = true
}

// Resumed implements block.Lossy.
func (d *Disk) Resumed() {
	d.losses.mu.Lock()
	defer d.losses.mu.Unlock()
	d.losses.tell, d.losses.before = d.losses.tell || d.losses.before, false
}
