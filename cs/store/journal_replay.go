package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/journal"
	"pstorage/internal/retry"
)

// replayTries is how often the store tries to apply the journal to a file before it gives up the
// replica.
const replayTries = 3

// journalState identifies the store's journal in the database.
//
//	0 u8 format (1)  1 [16] id  17 u64 run  25 directory
//
// The entry of an internal journal has format 2 and no directory, so that the store can be moved.
type journalState struct {
	id  journal.ID
	run uint64
	dir string // empty: internal
}

func (j *journalState) internal() bool { return j.dir == "" }

// directory returns the directory of the journal of the store in dir.
func (j *journalState) directory(dir string) string { return cmp.Or(j.dir, dir+"/"+internalName) }

const (
	journalFormat  = 1
	internalFormat = 2
	journalFixed   = 25
)

func (j journalState) encode() []byte {
	b := append([]byte{journalFormat}, j.id[:]...)
	if j.internal() {
		b[0] = internalFormat
	}
	return append(binary.LittleEndian.AppendUint64(b, j.run), j.dir...)
}

func decodeJournal(b []byte) (*journalState, error) {
	if !(len(b) > journalFixed && b[0] == journalFormat || len(b) == journalFixed && b[0] == internalFormat) {
		return nil, fmt.Errorf("%w: invalid write journal entry % x", ErrFormat, b)
	}
	j := &journalState{run: binary.LittleEndian.Uint64(b[17:]), dir: string(b[journalFixed:])}
	copy(j.id[:], b[1:])
	return j, nil
}

// openJournal opens the store's journal, if there is one, before anything is changed.
func (s *Store) openJournal(was *saved) error {
	if was.journal == nil {
		return nil
	}
	w := was.journal
	s.checkpointer = newCheckpointer()
	o := journal.Options{Full: s.checkpointer.wanted, Synced: func() { retry.Wake(s.checkpointer.synced) }, Failed: s.journalFailed}
	j, err := journal.Open(s.fs, w.directory(s.dir), w.id, w.run, o)
	if err != nil {
		return unusable(err)
	}
	s.journal, s.internal = j, w.internal()
	return nil
}

// recoverJournal applies the journal to the chunk files, durably, and empties it. It keeps was up
// to date with the database.
func (s *Store) recoverJournal(was *saved, db disk.StateDB) error {
	if s.journal == nil {
		return nil
	}
	p := &replayer{s: s, was: was, db: db}
	n, err := p.journal()
	if err != nil {
		return unusable(err)
	}
	if n > 0 {
		s.logger.Info("write journal replayed", "records", n, "applied", p.applied.Load(), "failed", p.failed)
	}
	if s.journal.Torn() && was.hasUnverifiedMember() { // the next run erases the evidence
		was.torn = true
		if err := db.Commit([]disk.Change{{Key: metaKey(metaTorn), Value: []byte{1}}}); err != nil {
			return err
		}
	}
	return s.beginRun(was, db)
}

// beginRun begins a run of the journal, with an empty ring, and records that in the database.
func (s *Store) beginRun(was *saved, db disk.StateDB) error {
	was.journal.run = s.journal.Run() // may be one ahead, after a start that was interrupted here
	if err := db.Commit([]disk.Change{{Key: metaKey(metaJournal), Value: was.journal.encode()}}); err != nil {
		return err
	}
	if err := s.journal.Begin(); err != nil {
		return unusable(err)
	}
	was.journal.run = s.journal.Run()
	return db.Commit([]disk.Change{{Key: metaKey(metaJournal), Value: was.journal.encode()}, entriesFrom(s.nextRecord())})
}

// temporaryErrors do not mean that the journal, or a replica with records in it, is damaged. Once
// their cause has gone, the store can be opened.
var temporaryErrors = []error{disk.ErrNoSpace, disk.ErrDead, fs.ErrPermission, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, context.Canceled}

func isTemporary(err error) bool {
	return slices.ContainsFunc(temporaryErrors, func(h error) bool { return errors.Is(err, h) })
}

// unusable marks the error of a journal that cannot be used: ErrJournalBusy if that may be
// temporary, else ErrJournal.
func unusable(err error) error {
	if isTemporary(err) {
		return fmt.Errorf("%w: %w", ErrJournalBusy, err)
	}
	return fmt.Errorf("%w: %w", ErrJournal, err)
}

type layerKey struct {
	id  chunk.ID
	num uint32
}

// redo has the changes to be applied again to a layer's file.
type redo struct {
	key layerKey
	// records calls apply for each change, in order.
	records func(apply func(*journal.Record) error) error
}

// replayer applies records to chunk files. If the files of a replica cannot take them, that replica
// has failed, and the others go on.
type replayer struct {
	s       *Store
	was     *saved
	db      disk.StateDB
	failed  int // replicas
	applied atomic.Uint64

	punchOnly bool              // see journal_replay_full.go
	replaced  map[layerKey]bool // files that restoreFiles has found missing, or set aside

	remnants map[journaled][]journal.Record // see journal_replay_remnants.go

	batch   int       // records
	buffers sync.Pool // *[]byte for records
	total   int64     // bytes in the journal, about
	done    atomic.Int64
}

// wanted tells whether a record still concerns the replica that is here. The package comment has
// the reasons.
func (p *replayer) wanted(r *journal.Record) bool {
	rec, here := p.was.replicas[r.ID]
	_, open := p.was.activity[r.ID]
	// A stale replica may be salvaged, and must then have the writes that it has flushed.
	whole := rec.state == InSync || rec.state == Syncing && rec.pulled || rec.state == Stale && !rec.damaged
	return here && open && whole && r.Seq >= rec.since &&
		slices.Contains(rec.layers, r.Layer)
}

// all applies the whole list, several files at once, and makes it durable. If a file fails, it
// tries again: a failed sync has lost some of the data, but the disk usually takes them when they
// are written again. The journal has all flushed writes that the sync may have lost, but perhaps
// not the others, so the replica then counts as if its machine had crashed. Replicas that still
// fail are recorded as damaged when all returns.
func (p *replayer) all(list []redo) error {
	for try := 1; len(list) > 0; try++ {
		errs := make([]error, len(list))
		err := parallel(len(list), func(i int) error {
			if errs[i] = p.redo(list[i], try > 1); p.mustWait(list[i].key, errs[i]) {
				return chunkError(list[i].key.id, errs[i]) // nothing is lost: the replay can be repeated later
			}
			return nil
		})
		if err != nil {
			return err
		}
		var again []redo
		for i, err := range errs {
			if p.omits(list[i].key, err) {
				errs[i] = nil
			} else if err != nil && try < replayTries && (p.s.journal != nil || isFileDamage(err)) {
				again, errs[i] = append(again, list[i]), nil
			}
		}
		if err := p.markStale(list, errs); err != nil || len(again) == 0 {
			return err
		}
		lossy := slices.DeleteFunc(slices.Clone(again), func(r redo) bool {
			h := p.header(r.key)
			return p.s.isMalformed(h) && malformedFile{p.s, h}.rewriteHeader()
		})
		if err := p.markLossy(lossy); err != nil {
			return err
		}
		if err := p.restoreFiles(lossy); err != nil {
			return err
		}
		list = again
	}
	return nil
}

// mustWait reports whether an error postpones the whole replay. A whole server does not wait for
// the space of a file that was lost anyway (omits).
func (p *replayer) mustWait(key layerKey, err error) bool {
	return isTemporary(err) && !(p.replaced[key] && errors.Is(err, disk.ErrNoSpace))
}

// omits reports whether a replica stays without a replaced file for which there is no space. With
// only some of its records, that file would show older data, so it is deleted.
func (p *replayer) omits(key layerKey, err error) bool {
	if !p.replaced[key] {
		return false
	}
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, disk.ErrNoSpace) && p.s.removeFiles(key.id, []uint32{p.header(key).Layer}) == nil
}

// header returns the part of a file's header that identifies it.
func (p *replayer) header(key layerKey) chunk.Header {
	rec := p.was.replicas[key.id]
	return chunk.Header{ID: key.id, Layer: rec.file(key.num), Blocks: rec.blocks}
}

// redo applies records to one file, and syncs it.
func (p *replayer) redo(r redo, again bool) (err error) {
	h := p.header(r.key)
	f, err := p.s.fs.Open(p.s.layerName(h.ID, h.Layer))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if h, err = checkHeader(f, h); err != nil {
		return err
	}
	file := &replayFile{f, h, p.punchOnly}
	err = r.records(func(r *journal.Record) error {
		p.applied.Add(1)
		return p.apply(file, r)
	})
	if err != nil {
		return err
	}
	return p.sync(file, again)
}

// markLossy records, durably, that replicas may have lost writes that were not flushed.
func (p *replayer) markLossy(list []redo) error {
	var changes []disk.Change
	for _, r := range list {
		if id := r.key.id; p.was.activity[id] < MachineDied {
			p.was.activity[id] = MachineDied
			changes = append(changes, disk.Change{Key: idKey(kindActivity, id), Value: []byte{byte(MachineDied)}})
		}
	}
	return p.db.Commit(changes)
}

// restoreFiles lets malformed files take their records. Otherwise the replica would become stale
// with all its other layers, although it may be the last one.
func (p *replayer) restoreFiles(list []redo) error {
	for _, r := range list {
		h := p.header(r.key)
		if p.was.replicas[h.ID].state == Stale || !p.s.isMalformed(h) {
			continue
		}
		if p.replaced == nil {
			p.replaced = map[layerKey]bool{}
		}
		replaced, err := malformedFile{p.s, h}.restore()
		if p.replaced[r.key] = replaced; p.mustWait(r.key, err) {
			return chunkError(h.ID, err)
		} else if err != nil {
			p.s.logger.Warn("cannot restore a chunk file", "chunk", h.ID.String(), "layer", r.key.num, "error", err)
		}
	}
	return nil
}

// markStale marks replicas as stale, durably, to which the journal could not be applied.
func (p *replayer) markStale(list []redo, errs []error) error {
	var changes []disk.Change
	for i, err := range errs {
		id := list[i].key.id
		rec := p.was.replicas[id]
		if err == nil || rec.state == Stale && rec.damaged {
			continue
		}
		p.s.logger.Error("cannot replay the write journal to the replica", "chunk", id.String(), "error", err)
		p.failed++
		rec.state, rec.damaged, rec.pulled = Stale, true, false
		p.was.replicas[id] = rec
		changes = append(changes, disk.Change{Key: idKey(kindReplica, id), Value: rec.encode()})
	}
	if len(changes) == 0 {
		return nil
	}
	return p.db.Commit(changes)
}

type replayFile struct {
	f         disk.File
	h         chunk.Header
	punchOnly bool
}

// apply stores a record's blocks. As in every write, data come before codes, and holes after them.
func (f *replayFile) apply(r *journal.Record) error {
	if uint64(r.First)+uint64(r.Blocks) > uint64(f.h.Blocks) {
		return fmt.Errorf("%w: write journal record %d refers to blocks %d+%d, but the chunk has %d", ErrFormat, r.Seq, r.First, r.Blocks, f.h.Blocks)
	}
	if f.punchOnly {
		return f.punch(r)
	}
	codes := r.Sums
	if codes == nil {
		codes = slices.Repeat([]uint32{r.Code}, int(r.Blocks))
	} else if _, err := f.f.WriteAt(r.Data, f.h.DataOffset(r.First)); err != nil {
		return err
	}
	raw := chunk.EncodeCodes(make([]byte, len(codes)*chunk.CodeSize), codes)
	if err := storeCodes(f.f, &f.h, r.First, raw); err != nil {
		return err
	}
	return f.punch(r)
}

// punch frees the space of a record's blocks, unless they have data.
func (f *replayFile) punch(r *journal.Record) error {
	if r.Sums != nil {
		return nil
	}
	return f.f.Punch(f.h.DataOffset(r.First), int64(r.Blocks)*chunk.BlockSize)
}

// sync makes a file durable. After an earlier sync may have failed (again), it rewrites the whole
// file (R8), because the kernel may have forgotten more writes than the records have.
func (p *replayer) sync(f *replayFile, again bool) error {
	if !again {
		return f.f.Sync()
	}
	l := &layer{r: &replica{id: f.h.ID, blocks: f.h.Blocks, unverified: MachineDied}, num: f.h.Layer, file: f.h.Layer}
	l.attach(f.f, f.h)
	defer l.dropTable()
	if err := p.s.load(l, l.r.whole()); err != nil {
		return err
	}
	return l.rewrite()
}
