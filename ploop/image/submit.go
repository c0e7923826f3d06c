package image

import (
	"bytes"
	"fmt"
	"slices"

	"pstorage/blockstore/block"
)

// job is a request that is being worked on. It implements handoff.Work.
type job struct {
	disk *Disk
	r    *block.Request
}

// Do implements handoff.Work.
func (j *job) Do() {
	j.disk.watch(j)
	j.r.Err = j.disk.serve(j.r)
	j.disk.unwatch(j)
	block.CompleteAll([]*block.Request{j.r})
	j.disk.inFlight.Done()
}

// Pass implements handoff.Work.
func (j *job) Pass() { go j.Do() }

// Submit implements block.Device.
func (d *Disk) Submit(batch []*block.Request) {
	var jobs []*job
	var ended []*block.Request
	var out []outgoing
	d.life.RLock()
	for _, r := range batch {
		if r.Err = d.check(r); r.Err == nil && r.Op != block.Flush && r.Length == 0 {
			r.Err = d.dead()
			ended = append(ended, r)
			continue
		}
		if r.Err != nil {
			ended = append(ended, r)
			continue
		}
		d.inFlight.Add(1)
		d.noteUser(r)
		if !d.forward(r, &out) {
			jobs = append(jobs, &job{d, r})
		}
	}
	d.life.RUnlock()
	for _, o := range out {
		o.file.Submit(o.batch)
	}
	for _, j := range jobs {
		if !block.TeamOf(j.r).Take(j) {
			j.Pass()
		}
	}
	block.CompleteAll(ended)
}

func (d *Disk) check(r *block.Request) error {
	switch {
	case d.closed:
		return block.ErrClosed
	case d.readOnly && r.Op != block.Read && r.Op != block.Flush:
		return block.ErrReadOnly
	case r.Flags&block.Atomic != 0:
		return fmt.Errorf("%w: atomic writes are not supported", block.ErrInvalid)
	}
	return block.Check(r, d.Size())
}

func (d *Disk) serve(r *block.Request) (err error) {
	if failed := d.failed.Load(); failed != nil && r.Op != block.Read {
		return *failed
	}
	if r.Op != block.Read && r.Op != block.Flush {
		if err := d.touch(); err != nil {
			return deviceError(err)
		}
	}
	switch r.Op {
	case block.Flush:
		return d.Flush()
	case block.Read:
		err = d.each(r.Offset, r.Length, func(at, from, to int64) error { return d.readPart(r, r.Data[from:to], at) })
	case block.Write:
		err = d.each(r.Offset, r.Length, func(at, from, to int64) error { return d.writePart(r, r.Data[from:to], at) })
	case block.WriteZeroes, block.Discard:
		keep := r.Op == block.WriteZeroes && r.Flags&block.NoUnmap != 0
		err = d.each(r.Offset, r.Length, func(at, from, to int64) error { return d.zeroPart(r, at, to-from, keep) })
	case block.CompareAndWrite:
		err = d.compareAndWrite(r)
	}
	if err == nil && r.Op != block.Read && d.durable(r) {
		err = d.flush()
	}
	return err
}

// durable reports whether a change must be durable, with its table entries, when it completes.
func (d *Disk) durable(r *block.Request) bool {
	files := d.leased.Load()
	return r.Flags&block.FUA != 0 || files != nil && slices.ContainsFunc(*files, writesThrough)
}

// noteUser notifies the files whether an initiator is writing, which they cannot see in the writes
// of data and table entries that flush makes durable. An explicit FUA among cacheable writes
// predicts nothing.
func (d *Disk) noteUser(r *block.Request) {
	files, fua := d.leased.Load(), r.Flags&(block.FUA|block.ImpliedFUA)
	if files == nil || r.Op == block.Read || r.Op == block.Flush || fua == block.FUA && d.everCached.Load() {
		return
	}
	if fua == 0 && !d.everCached.Load() {
		d.everCached.Store(true)
	}
	for _, f := range *files {
		if file, ok := f.(interface{ ServesInitiators(bool) }); ok {
			file.ServesInitiators(fua != 0)
		}
	}
}

// writesThrough reports whether the administrator has disabled the write cache of a file.
func writesThrough(f leased) bool {
	file, ok := f.(interface{ WritesThrough() bool })
	return ok && file.WritesThrough()
}

// each calls f for the part of a range that lies in each cluster. at is the part's place on the
// disk, from and to are relative to the range.
func (d *Disk) each(offset, length int64, f func(at, from, to int64) error) error {
	for from := int64(0); from < length; {
		at := offset + from
		to := min(length, from+d.cluster-at%d.cluster)
		if err := f(at, from, to); err != nil {
			return err
		}
		from = to
	}
	return nil
}

func (d *Disk) readPart(by *block.Request, p []byte, at int64) error {
	s := &d.stripes[at/d.cluster%stripes]
	s.RLock()
	defer s.RUnlock()
	return deviceError(d.readFrom(by, p, at, 0))
}

// readFrom reads a part of a cluster as the layers from the given one down have it. The caller has
// the cluster's stripe.
func (d *Disk) readFrom(by *block.Request, p []byte, at int64, from int) error {
	l, place, found := d.find(at/d.cluster, from)
	if !found && d.lower != nil {
		return d.lower.readPart(by, p, at)
	}
	if !found {
		clear(p)
		return nil
	}
	return l.read(by, p, at, place)
}

// compareAndWrite has all stripes of its range. The lowest one comes first, for everybody.
func (d *Disk) compareAndWrite(r *block.Request) error {
	defer d.lockRange(r.Offset, r.Length)()
	have := make([]byte, r.Length)
	err := d.each(r.Offset, r.Length, func(at, from, to int64) error { return d.readFrom(r, have[from:to], at, 0) })
	if err != nil {
		return deviceError(err)
	}
	if !bytes.Equal(have, r.Compare) {
		r.Miscompare = block.Mismatch(have, r.Compare)
		return fmt.Errorf("at offset %d: %w", r.Offset+int64(r.Miscompare), block.ErrMiscompare)
	}
	return d.each(r.Offset, r.Length, func(at, from, to int64) error { return d.write(r, r.Data[from:to], at) })
}

func (d *Disk) lockRange(offset, length int64) (unlock func()) {
	var mine [stripes]bool
	for n := offset / d.cluster; n <= (offset+length-1)/d.cluster; n++ {
		mine[n%stripes] = true
	}
	return d.lock(func(n int) bool { return mine[n] })
}

// lock locks the chosen stripes.
func (d *Disk) lock(chosen func(n int) bool) (unlock func()) {
	for n := range d.stripes {
		if chosen(n) {
			d.stripes[n].Lock()
		}
	}
	return func() {
		for n := range d.stripes {
			if chosen(n) {
				d.stripes[n].Unlock()
			}
		}
	}
}
