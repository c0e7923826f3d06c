package image

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"pstorage/blockstore/block"
)

// maxLayers is the most files that make one disk.
const maxLayers = 256

const stripes = 256

// Disk is a disk whose contents are in one or more image files. It implements block.Device and
// block.Lossy.
type Disk struct {
	layers   []*layer // the top first
	lower    *Disk    // takes all writes while the top is drained; the only layer is the top then
	cluster  int64
	size     atomic.Int64
	readOnly bool

	stripes [stripes]sync.RWMutex // cluster n has number n%stripes
	table   *table
	space   *space
	flushes flusher
	bitmaps bitmaps

	life     sync.RWMutex // for writing: to close
	closed   bool
	inFlight sync.WaitGroup
	failed   atomic.Pointer[error] // a sync has failed
	leased   atomic.Pointer[[]leased]

	untouched atomic.Bool // the top file is not marked as open yet (Options.Lazy)
	touching  sync.Mutex

	everCached atomic.Bool // a change without FUA has arrived

	losses losses
	jobs   runningJobs
}

// Options says how a Disk is opened.
type Options struct {
	ReadOnly bool
	// Lazy leaves the files as they are until the first change. Only the methods of block.Device may
	// then be used.
	Lazy bool
	// RawCluster is the size of a cluster if the lowest file has the plain contents of a disk, else 0.
	RawCluster int64
}

// Open opens the disk that is stored in the given files, the lowest one first. Only the last one is
// written to. The Disk closes the files, also if Open fails.
func Open(files []File, o Options) (*Disk, error) {
	d := &Disk{readOnly: o.ReadOnly}
	err := d.open(files, o)
	if err == nil {
		err = d.loadBitmaps()
	}
	if err == nil && !o.ReadOnly {
		err = d.prepare(o.Lazy)
	}
	if err != nil {
		return nil, errors.Join(err, closeAll(files))
	}
	return d, nil
}

func (d *Disk) open(files []File, o Options) error {
	if len(files) == 0 || len(files) > maxLayers {
		return fmt.Errorf("%w: %d files", ErrLimit, len(files))
	}
	for i, file := range files {
		l, err := openLowest(file, o.RawCluster, i == 0)
		if err == nil && !l.raw {
			err = verify(l)
		}
		if err != nil {
			return fmt.Errorf("file %d of %d: %w", i+1, len(files), err)
		}
		if d.cluster != 0 && l.head.Cluster != d.cluster {
			return damaged("cluster size %d differs from the parent image's cluster size %d", l.head.Cluster, d.cluster)
		}
		d.cluster = l.head.Cluster
		d.layers = append([]*layer{l}, d.layers...)
	}
	d.size.Store(d.top().head.Size)
	d.noteLeases()
	return nil
}

func openLowest(file File, rawCluster int64, lowest bool) (*layer, error) {
	if lowest && rawCluster != 0 {
		return openRaw(file, rawCluster)
	}
	return openLayer(file)
}

// verify checks that no data of a file are used twice or missing.
func verify(l *layer) error {
	length, err := l.file.Size()
	if err != nil {
		return err
	}
	if l.head.flags&flagConverting != 0 {
		return damaged("a version conversion was interrupted")
	}
	return newSlots(l.head, length).claimTable(l)
}

func (d *Disk) top() *layer { return d.layers[0] }

// prepare readies the top image for writing, and marks it as open. If lazy is set, the first
// change does the latter.
func (d *Disk) prepare(lazy bool) error {
	top := d.top()
	if top.raw {
		return nil
	}
	length, err := top.file.Size()
	if err != nil {
		return err
	}
	d.losses.before = top.head.InUse()
	top.head.entries = (top.head.Size + d.cluster - 1) / d.cluster // others may have left room
	top.table.resize(top.head.entries)
	s := newSlots(top.head, length)
	if err := s.claimTable(top); err != nil {
		return err
	}
	d.table = &table{layer: top, dirty: map[int64]struct{}{}}
	d.space = &space{
		file: top.file, cluster: d.cluster, end: s.start + s.count*s.cluster, free: s.free(), limit: top.head.unit() * (1<<32 - 1),
	}
	top.head.state, top.head.extension, top.head.flags = stateOpen, 0, 0
	if length < d.space.end {
		return damaged("the data area starts beyond the end of the file")
	}
	if d.untouched.Store(true); lazy && !d.losses.before { // an image that was left open has to be closed properly
		return nil
	}
	return d.touch()
}

// touch marks the top file as open. That must be durable before anything else in it changes.
func (d *Disk) touch() error {
	if !d.untouched.Load() {
		return nil
	}
	d.touching.Lock()
	defer d.touching.Unlock()
	if !d.untouched.Load() {
		return nil
	}
	if err := d.top().file.Truncate(d.space.end); err != nil {
		return err
	}
	err := d.writeHeader()
	d.untouched.Store(err != nil)
	return err
}

func (d *Disk) writeHeader() error {
	if _, err := d.top().file.WriteAt(d.top().head.encode(), 0); err != nil {
		return err
	}
	return d.top().file.Sync()
}

// Size implements block.Device.
func (d *Disk) Size() int64 { return d.size.Load() }

// Header describes the top image file.
func (d *Disk) Header() Header { return d.top().head }

// Close implements block.Device. If it fails, the image stays marked as open.
func (d *Disk) Close() error {
	d.life.Lock()
	if d.closed {
		d.life.Unlock()
		return nil
	}
	d.closed = true
	d.life.Unlock()
	d.inFlight.Wait()
	var err error
	if !d.readOnly && !d.untouched.Load() {
		err = d.finish()
	}
	if d.lower != nil {
		err = errors.Join(err, d.lower.Close())
	}
	var files []File
	for _, l := range d.layers {
		files = append(files, l.file)
	}
	return errors.Join(err, closeAll(files))
}

// finish makes everything durable, and marks the image as closed.
func (d *Disk) finish() error {
	if err := d.flush(); err != nil || d.top().raw {
		return err
	}
	extension, err := d.storeBitmaps()
	if err != nil {
		return deviceError(err)
	}
	if err := d.space.trim(); err != nil {
		return deviceError(err)
	}
	head := &d.top().head
	head.state, head.extension = stateClosed, extension
	if extension != 0 {
		head.state = stateExtension
	}
	if err := d.top().file.Sync(); err != nil {
		return deviceError(err)
	}
	return deviceError(d.writeHeader())
}

func closeAll(files []File) (err error) {
	for _, f := range files {
		err = errors.Join(err, f.Close())
	}
	return err
}

// Extents implements block.Device. It knows clusters only.
func (d *Disk) Extents(ctx context.Context, offset, length int64, limit int) ([]block.Extent, error) {
	length = min(length, d.Size()-offset)
	if offset < 0 || length <= 0 || limit < 1 {
		return nil, fmt.Errorf("cannot get the extents of %d bytes at offset %d: %w", length, offset, block.ErrRange)
	}
	var out []block.Extent
	for end := offset + length; offset < end; {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		next := min((offset/d.cluster+1)*d.cluster, end)
		data := d.stored(offset / d.cluster)
		if k := len(out) - 1; k >= 0 && out[k].Allocated == data {
			out[k].Length += next - offset
		} else if len(out) == limit {
			return out, nil
		} else {
			out = append(out, block.Extent{Offset: offset, Length: next - offset, Allocated: data, Zero: !data})
		}
		offset = next
	}
	return out, nil
}

// stored tells whether any layer has data of a cluster.
func (d *Disk) stored(cluster int64) bool {
	s := &d.stripes[cluster%stripes]
	s.RLock()
	defer s.RUnlock()
	_, _, found := d.find(cluster, 0)
	return found || d.lower != nil && d.lower.stored(cluster)
}

// find returns the highest layer, of those from the given one down, that has a cluster, and where.
func (d *Disk) find(cluster int64, from int) (*layer, int64, bool) {
	for _, l := range d.layers[from:] {
		if place, ok := l.place(cluster); ok {
			return l, place, true
		}
	}
	return nil, 0, false
}
