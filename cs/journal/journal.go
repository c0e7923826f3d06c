package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/cs/disk"
)

const (
	// minRing and maxRing bound the size of a ring, in bytes. The largest request must fit in several
	// times.
	minRing = 64 << 10
	maxRing = 1 << 42
	// fillStep is the size of the writes that fill a new journal.
	fillStep = 1 << 20
)

// Options of an open journal.
type Options struct {
	// Full is called when half of the ring is in use, and whenever a writer waits for space. It must
	// not block, nor use the journal.
	Full func()
	// Synced is called after each Sync or Free that has made records durable. It must not block,
	// nor use the journal. See Confirm.
	Synced func()
	// Failed is called once, with the reason, when the journal has failed. It must not use the
	// journal.
	Failed func(error)
}

// Stats of an open journal.
type Stats struct {
	Size, Used  int64  // bytes
	Records     uint64 // of blocks, appended since it was opened
	Syncs       uint64
	Waits       uint64 // reservations that had to wait for space
	Checkpoints uint64
}

// Journal is an open journal. Once Begin has returned, any goroutine may call any method. Before
// that, only Replay, Read, Replayed and Extent may be called.
type Journal struct {
	dir    string
	f      disk.File
	size   uint64 // of the ring
	seed   uint32
	tagger tagger
	opts   Options

	remnants []Record // found by Replay
	debris   bool     // Replay has found another trace of a record that it could not show

	syncing sync.Mutex
	header  header        // guarded by syncing
	durable atomic.Uint64 // records with lower numbers are on stable storage
	written atomic.Uint64 // records with lower numbers are in the file
	syncs   atomic.Uint64

	writing sync.Mutex
	spare   []byte // the buffer that pending is exchanged for; guarded by writing

	taken atomic.Int64 // bytes in use or reserved
	limit atomic.Int64 // the result of allowed
	over  atomic.Bool  // err is set

	mu         sync.Mutex
	room       sync.Cond
	head       Position // of the next record
	tail       uint64   // where the space in use begins
	pending    []byte   // the ring up to head, from the beginning of the first page that is not written completely
	unsynced   []Entry  // the entries that may not be durable; before Begin, those in the header
	live       liveBlocks
	base       int64     // bytes in use when the checkpoint under way began
	done       int       // parts of its work that this checkpoint has done, ...
	all        int       // ... of so many
	nextExcess time.Time // when the next reservation may exceed what is allowed
	err        error     // why the journal has failed
	records    uint64
	waits      uint64
	frees      uint64
}

// Create makes an empty journal with a ring of size bytes, and its folder if there is none. run is
// the number of its first run.
func Create(fsys disk.FS, dir string, id ID, size int64, run uint64) error {
	if size < minRing || size > maxRing || size%page != 0 {
		return fmt.Errorf("%w: %d bytes", ErrSize, size)
	}
	entries := newEntries(fsys, dir)
	if err := fsys.MkdirAll(dir); err != nil {
		return fmt.Errorf("write journal in %s: %w", dir, err)
	}
	name := path.Join(dir, FileName)
	f, err := fsys.Create(name)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s: %w; choose another directory, or delete the file if no chunk server uses it", name, fs.ErrExist)
	}
	if err == nil {
		h := header{id: id, size: uint64(size), generation: 1, start: Position{Seq: run << runShift}}
		err = errors.Join(fill(f, h), f.Close())
		if err != nil {
			err = errors.Join(err, fsys.Remove(name))
		}
	}
	for _, d := range entries {
		if err == nil {
			err = fsys.SyncDir(d)
		}
	}
	if err != nil {
		return fmt.Errorf("write journal in %s: %w", dir, err)
	}
	return nil
}

// Recreate is Create for a directory whose journal, if any, is no longer needed. A complete file of
// the right size is reused, which is faster than filling a new one. Its records have another seed,
// so they do not count.
func Recreate(fsys disk.FS, dir string, id ID, size int64, run uint64) error {
	if reuse(fsys, dir, header{id: id, size: uint64(size), start: Position{Seq: run << runShift}}) == nil {
		return nil
	}
	if err := Remove(fsys, dir); err != nil {
		return err
	}
	return Create(fsys, dir, id, size, run)
}

func reuse(fsys disk.FS, dir string, h header) (err error) {
	f, err := fsys.Open(path.Join(dir, FileName))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	old, _, err := readHeader(f)
	if size, e := f.Size(); err != nil || e != nil || old.size != h.size || size != ringOffset+int64(h.size) {
		return errors.Join(ErrSize, err, e)
	}
	h.generation = old.generation + 1
	if _, err := f.WriteAt(append(h.encode(), h.encode()...), 0); err != nil { // both slots, so that the old ID never returns
		return err
	}
	return errors.Join(f.Sync(), fsys.SyncDir(dir), fsys.SyncDir(path.Dir(dir))) // the process that created it may have been killed
}

// newEntries returns the folders whose entries change when something is made in dir, so that the
// caller can sync them. The folder above dir is always among them: dir may exist without being
// durable, after an attempt that was interrupted.
func newEntries(fsys disk.FS, dir string) []string {
	changed := []string{dir}
	for {
		dir = path.Dir(dir)
		changed = append(changed, dir)
		if _, err := fsys.List(dir); err == nil || dir == path.Dir(dir) {
			return changed
		}
	}
}

// fill writes the whole file once. Later writes then need no new space, and syncs need not write
// changes of the file's extents.
func fill(f disk.File, h header) error {
	zeros := make([]byte, fillStep)
	for at, end := int64(0), ringOffset+int64(h.size); at < end; {
		n := min(fillStep, end-at)
		done, err := f.WriteDirect([][]byte{zeros[:n]}, at) // writes of single pages are slow in the large folios of large writes
		if err == nil && !done || errors.Is(err, disk.ErrIncomplete) {
			_, err = f.WriteAt(zeros[:n], at)
		}
		if err != nil {
			return err
		}
		at += n
	}
	if _, err := f.WriteAt(h.encode(), h.slot()); err != nil {
		return err
	}
	return f.Sync()
}

// slot returns the offset at which this header is written.
func (h header) slot() int64 { return int64(h.generation%2) * page }

// Remove deletes a journal, and its folder if that is empty then. It is no error if there is no
// journal.
func Remove(fsys disk.FS, dir string) error {
	err := fsys.Remove(path.Join(dir, FileName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("write journal in %s: %w", dir, err)
	}
	if names, err := fsys.List(dir); err == nil && len(names) == 0 && fsys.Remove(dir) == nil {
		return fsys.SyncDir(path.Dir(dir))
	}
	return fsys.SyncDir(dir)
}

// Open opens the journal with the given id in a folder. run is the last run that the store has
// recorded.
func Open(fsys disk.FS, dir string, id ID, run uint64, o Options) (*Journal, error) {
	f, err := fsys.Open(path.Join(dir, FileName))
	if err != nil {
		return nil, fmt.Errorf("write journal in %s: %w", dir, err)
	}
	j := &Journal{dir: dir, f: f, opts: o}
	j.room.L = &j.mu
	if err := j.open(id, run); err != nil {
		return nil, errors.Join(fmt.Errorf("write journal in %s: %w", dir, err), f.Close())
	}
	return j, nil
}

func (j *Journal) open(id ID, run uint64) error {
	h, listed, err := readHeader(j.f)
	if err != nil {
		return err
	}
	// After a crash, the journal may have begun a run that the store has not recorded yet.
	if have := h.start.Seq >> runShift; h.id != id || have != run && have != run+1 {
		return fmt.Errorf("%w: found ID %x, run %d; expected ID %x, run %d", ErrForeign, h.id, have, id, run)
	}
	size, err := j.f.Size()
	if err != nil {
		return err
	}
	if size != ringOffset+int64(h.size) {
		return fmt.Errorf("%w: the file size %d does not match the ring size %d", ErrFormat, size, h.size)
	}
	j.header, j.unsynced, j.size, j.seed = h, listed, h.size, id.seed()
	j.tagger, err = id.tagger()
	return err
}

// readHeader returns the valid header of the highest generation, and the entries that it repeats.
func readHeader(f disk.File) (best header, listed []Entry, err error) {
	p := make([]byte, ringOffset)
	if _, err := f.ReadAt(p, 0); err != nil {
		return best, nil, err
	}
	a, errA := decodeHeader(p[:page])
	b, errB := decodeHeader(p[page:])
	switch {
	case errA != nil && errB != nil:
		return best, nil, errA
	case errA != nil || errB == nil && b.generation > a.generation:
		return b, decodeListed(p[page:]), nil
	}
	return a, decodeListed(p), nil
}

// Run returns the number of the present run.
func (j *Journal) Run() uint64 {
	j.syncing.Lock()
	defer j.syncing.Unlock()
	return j.header.start.Seq >> runShift
}

// Begin starts a new run with an empty ring. The writes that Replay has shown must be durable in
// the chunk files by then.
func (j *Journal) Begin() error {
	j.syncing.Lock()
	defer j.syncing.Unlock()
	run := j.header.start.Seq>>runShift + 1
	start := Position{Seq: run << runShift}
	if err := j.setStart(start); err != nil {
		return err
	}
	j.setDurable(start.Seq)
	j.mu.Lock()
	defer j.mu.Unlock()
	j.head, j.tail = start, start.Off
	j.live.init(j.size)
	j.limit.Store(j.capacity())
	j.written.Store(start.Seq)
	return nil
}

// setStart durably drops all records before start. It writes both slots, or damage of the newer one
// would bring the records back, over writes that have bypassed the journal since. The caller holds
// syncing.
func (j *Journal) setStart(start Position) error {
	if err := j.writeHeader(start); err != nil {
		return err
	}
	return j.writeHeader(start)
}

// Confirm durably records in the header which records are durable. Until then, or until a later
// record shows it, a replay would take damage to those of the last sync for a torn tail.
func (j *Journal) Confirm() error {
	j.syncing.Lock()
	defer j.syncing.Unlock()
	if err := j.Err(); err != nil || j.durable.Load() <= j.header.confirmed {
		return err
	}
	return j.writeHeader(j.header.start)
}

// writeHeader writes the other slot, and syncs the file. The header repeats the entries that it
// cannot confirm yet. Files change as soon as those are durable, and damage to the last records
// would look like a torn tail (EntryCopy).
func (j *Journal) writeHeader(start Position) error {
	h := j.header
	h.generation++
	h.start, h.confirmed = start, max(h.confirmed, start.Seq, j.durable.Load())
	if _, err := j.f.WriteAt(h.encode(j.unsyncedBetween(h.confirmed, math.MaxUint64)...), h.slot()); err != nil {
		return j.fail("header", err)
	}
	if err := j.f.Sync(); err != nil {
		return j.fail("sync", err)
	}
	j.header = h
	return nil
}

// fail marks the journal as failed, and wakes writers that wait for space.
func (j *Journal) fail(what string, cause error) error {
	err := fmt.Errorf("%w: %s in %s: %w", ErrIO, what, j.dir, cause)
	j.mu.Lock()
	first := j.err == nil
	if first {
		j.err = err
	}
	j.over.Store(true)
	j.room.Broadcast()
	j.mu.Unlock()
	if first && j.opts.Failed != nil {
		j.opts.Failed(err)
	}
	return err
}

// Refuse marks the journal as failed for a reason outside it.
func (j *Journal) Refuse(cause error) { _ = j.fail("abandoned", cause) }

// Dir returns the journal's folder.
func (j *Journal) Dir() string { return j.dir }

// Err returns why the journal has failed, or nil.
func (j *Journal) Err() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.err
}

// Failed reports whether the journal has failed. It takes no lock while it has not.
func (j *Journal) Failed() bool { return j.over.Load() && errors.Is(j.Err(), ErrIO) }

// Stats returns the journal's counters.
func (j *Journal) Stats() Stats {
	j.mu.Lock()
	defer j.mu.Unlock()
	return Stats{Size: int64(j.size), Used: int64(j.head.Off - j.tail), Records: j.records, Syncs: j.syncs.Load(),
		Waits: j.waits, Checkpoints: j.frees}
}

// Close writes the pending records, without a sync, and closes the file. Writers that wait for
// space get ErrClosed.
func (j *Journal) Close() error {
	_ = j.write(j.Head().Seq, false) // they were not promised to anyone
	j.mu.Lock()
	if j.err == nil {
		j.err = ErrClosed
	}
	j.over.Store(true)
	j.room.Broadcast()
	j.mu.Unlock()
	j.syncing.Lock() // wait for a sync or a write in progress, which use the file
	defer j.syncing.Unlock()
	j.writing.Lock()
	defer j.writing.Unlock()
	return j.f.Close()
}
