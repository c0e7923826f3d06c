package store

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/storeapi"
)

// keptOpen is the most entries of one Prepare whose files stay open.
const keptOpen = 128

// directoriesPerStep is how many directories Prepare syncs between two reports of progress.
const directoriesPerStep = 32

// preparing is the progress of one entry of Prepare.
type preparing struct {
	p           Preparation
	r           *replica
	base        bool      // the replica's files stay, as the base of a rebuild
	skip        bool      // the replica was prepared before
	opens       bool      // adds the replica to the activity log at once, so that its first write or pull need not wait for that
	keep        bool      // the new file stays open, since a write is about to come
	file        disk.File // that file, until the replica has it
	directory   string
	provisional bool     // the file is not synced (provisional.go)
	gone        []uint32 // layers of the base that the file does not have
	files       []uint32 // their files
	rec         record
	err         error
}

// Prepare implements Engine. An unverified base is verified block by block before it is used (see
// Table). A base that is known to be bad is deleted.
func (s *Store) Prepare(chunks []Preparation) []error {
	work := make([]*preparing, len(chunks))
	ids := make([]chunk.ID, len(chunks))
	for i, p := range chunks {
		work[i] = &preparing{p: p, keep: i < keptOpen, err: p.validate()}
		ids[i] = p.ID
	}
	if s.closed.Load() {
		return outcome(work, storeapi.ErrClosed)
	}
	updates := fileUpdates{}
	for _, w := range work {
		if w.err == nil {
			f := s.file(w.p.ID.File, true)
			updates[f] = append(updates[f], w.p.updateFile)
		}
	}
	if err := updates.commit(s.db); err != nil {
		return outcome(work, err)
	}
	held := s.locked(ids, true)
	defer unlock(held)
	seen := map[chunk.ID]bool{}
	for _, w := range work {
		i, _ := slices.BinarySearchFunc(held, w.p.ID, func(r *replica, id chunk.ID) int { return compareIDs(r.id, id) })
		w.r = held[i]
		if seen[w.p.ID] && w.err == nil {
			w.err = fmt.Errorf("%w: the chunk is listed twice", storeapi.ErrInvalid)
		}
		seen[w.p.ID] = true
	}
	s.prepare(work)
	for _, r := range held {
		s.unplace(r)
	}
	return outcome(work, nil)
}

func outcome(work []*preparing, all error) []error {
	errs := make([]error, len(work))
	for i, w := range work {
		if all != nil && w.err == nil {
			w.err = all
		}
		errs[i] = chunkError(w.p.ID, w.err)
	}
	return errs
}

func (p Preparation) validate() error {
	switch {
	case !chunk.ValidBlocks(p.Blocks), p.Version == 0, p.Epoch == 0, p.State != InSync && p.State != Syncing, p.Lost && p.State != InSync,
		len(p.Layers) == 0, len(p.Layers) > maxLayers, p.Layers[0] == 0, len(p.Origin) > maxOrigin:
		return storeapi.ErrInvalid
	}
	for i := 1; i < len(p.Layers); i++ {
		if p.Layers[i] <= p.Layers[i-1] {
			return storeapi.ErrInvalid
		}
	}
	return nil
}

// prepare handles the files of all replicas in parallel, and then makes one transaction for all.
func (s *Store) prepare(work []*preparing) {
	_ = parallel(len(work), func(i int) error {
		w := work[i]
		if w.err == nil {
			w.err = w.plan()
		}
		if w.err == nil && !w.skip {
			w.err = diskError(s.prepareFiles(w))
			s.options.progress()
		}
		return nil
	})
	s.syncNames(work)
	var changes []disk.Change
	for _, w := range work {
		if w.err == nil && !w.skip {
			changes = append(changes, disk.Change{Key: idKey(kindReplica, w.r.id), Value: w.rec.encode()},
				disk.Change{Key: idKey(kindIntent, w.r.id)}, newMark(w.r.id, w.unused()))
			if w.provisional {
				changes = append(changes, provisionalMark(w.r.id, w.rec.layers[0]))
			}
			if w.opens {
				changes = append(changes, disk.Change{Key: idKey(kindActivity, w.r.id), Value: []byte{byte(Sound)}})
			}
			if w.r.verified.Swap(0) != 0 { // that date was for other data
				changes = append(changes, disk.Change{Key: idKey(kindVerified, w.r.id)})
			}
		}
	}
	err := s.db.commit(changes...)
	for _, w := range work {
		if w.err == nil && !w.skip {
			if w.err = err; err == nil {
				s.prepared(w)
				s.options.progress()
			}
		}
		if w.file != nil {
			_ = w.file.Close() // nothing was written to it
		}
	}
}

// empty tells whether the replica is for a new chunk, and empty.
func (w *preparing) empty() bool { return w.p.State == InSync && !w.p.Lost }

// unused reports whether the replica is empty, and takes no write without another transaction.
func (w *preparing) unused() bool { return w.empty() && !w.opens }

// plan decides what to do with the replica that is here.
func (w *preparing) plan() error {
	r, p := w.r, w.p
	w.opens = p.Lost // unless its recreation is committed, it must never pass for a clean member
	if r.state == 0 || r.state == removing {
		w.opens = w.opens || r.state == 0 && (p.State == Syncing || p.ForWrite)
		return nil
	}
	if r.version > p.Version {
		return storeapi.ErrStaleVersion{Have: r.version}
	}
	if p.State == InSync {
		return w.planNew()
	}
	switch {
	case r.state == Syncing && r.version == p.Version && r.rebuild != nil && !r.failed.Load():
		w.skip = true
	case r.state == InSync && r.version == p.Version:
		return storeapi.ErrStaleVersion{Have: r.version}
	}
	w.base = !r.damaged && !r.failed.Load() && r.blocks == p.Blocks
	return nil
}

// planNew is plan for a replica that is to be in sync. If one of this very version is here, an
// earlier call has prepared it. Replicas in other states are replaced.
func (w *preparing) planNew() error {
	r := w.r
	switch {
	case r.state != InSync:
		return nil
	case r.failed.Load():
		return storeapi.ErrIO
	case r.unverified != Sound:
		return storeapi.ErrUnverified
	case r.version != w.p.Version || r.blocks != w.p.Blocks:
		return fmt.Errorf("%w: an in-sync replica already exists (version %d, %d blocks)", storeapi.ErrInvalid, r.version, r.blocks)
	}
	w.skip = true
	return nil
}

// prepareFiles creates the file of the top layer. For a replica with all blocks lost it is that of
// the lowest layer, which shows through all others.
func (s *Store) prepareFiles(w *preparing) error {
	top := w.p.Layers[len(w.p.Layers)-1]
	if w.p.Lost {
		top = w.p.Layers[0]
	}
	w.rec = record{state: w.p.State, blocks: w.p.Blocks, version: w.p.Version, layers: []uint32{top}}
	if w.p.Lost && w.r.state != 0 { // these files may be all that is left of the chunk: they are set aside or, without space, stay here
		if err := s.space.left(); err != nil {
			return err
		}
		w.r.mu.Lock()
		w.r.damaged = true
		w.r.mu.Unlock()
	}
	if !w.base && w.r.state != 0 {
		if err := s.removeReplica(w.r); err != nil {
			return err
		}
	}
	if w.base {
		w.r.still()
	}
	w.rec.since = s.nextRecord()
	if w.base {
		gone := w.r.file.goneLayers() // layers that are gone stay, as parts of layers that the file still has
		w.rec.layers, w.rec.old, w.rec.pack = nil, w.r.old, w.r.pack
		for _, l := range w.r.layers {
			if slices.Contains(w.p.Layers, l.num) || gone.Has(l.num) {
				w.rec.layers = append(w.rec.layers, l.num)
				w.rec.name(l.num, l.file)
			} else {
				w.gone, w.files = append(w.gone, l.num), append(w.files, l.file)
			}
		}
		if slices.Contains(w.rec.layers, top) {
			return nil
		}
		if slices.Contains(w.rec.fileNums(), top) {
			return fmt.Errorf("%w: the file of layer %d is in use by another layer", storeapi.ErrInvalid, top)
		}
		w.rec.layers = withLayer(w.rec.layers, top)
	}
	if err := s.admitReplica(w); err != nil {
		return err
	}
	f, directory, err := s.createFile(chunk.Header{ID: w.r.id, Layer: top, Blocks: w.p.Blocks}, w.p.Lost)
	if err != nil {
		return err
	}
	staysOpen := w.keep && w.empty()
	if w.directory, w.provisional = directory, staysOpen && s.journaling(); !w.provisional {
		err = f.Sync()
	}
	if err != nil || !staysOpen {
		return errors.Join(err, f.Close())
	}
	w.file = f
	return nil
}

// admitReplica returns an error if there is no space for the new file of a replica.
func (s *Store) admitReplica(w *preparing) error {
	switch {
	case w.p.ForDiscard:
		return s.space.claim(chunk.HeaderSize, forDiscard)
	case w.base: // the resync may need nothing else
		return s.space.claim(chunk.HeaderSize, forUpkeep)
	}
	return s.space.left()
}

// still ends writes to a replica that is about to become the base of a rebuild. That must happen
// before the journal is asked for its next number: a write with a later number would be replayed
// over the source's blocks. The replica cannot be used as a member after that, even if Prepare
// fails.
func (r *replica) still() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state = Stale
	r.rebuild.end()
	r.rebuild = nil
}

// syncNames makes the names of the new files durable, unless those are provisional.
func (s *Store) syncNames(work []*preparing) {
	var directories []string
	for _, w := range work {
		if w.err == nil && w.directory != "" && !w.provisional {
			directories = append(directories, w.directory)
		}
	}
	slices.Sort(directories)
	synced := map[string]error{}
	for some := range slices.Chunk(slices.Compact(directories), directoriesPerStep) {
		maps.Copy(synced, s.directories.sync(some))
		s.options.progress()
	}
	for _, w := range work {
		if w.err == nil {
			w.err = diskError(synced[w.directory])
		}
	}
}

// adopt makes the new replica's only layer ready with the file that was just created, unless a
// request has loaded it meanwhile.
func (s *Store) adopt(w *preparing) {
	r := w.r
	r.mu.Lock()
	l := r.top()
	if l.f == nil {
		s.created(l, w.file, r.blocks)
	}
	if l.f == w.file {
		w.file = nil
	}
	r.mu.Unlock()
	s.loaded(l)
}

// prepared updates the mirror in memory after the transaction.
func (s *Store) prepared(w *preparing) {
	r := w.r
	if w.opens {
		r.log.open.Store(true)
	}
	r.log.unused.Store(w.unused())
	r.log.ambiguous.reset(w.rec.state == Syncing)
	r.mu.Lock()
	r.rebuild.end()
	r.rebuild = nil
	if w.rec.state == Syncing {
		r.rebuild = newRebuild(s, r.unverified != Sound)
	}
	r.noteBase(w.base && len(w.gone) == 0)
	r.assign(w.rec)
	if w.provisional { // before any request can load the layer as a durable one
		r.layers = []*layer{s.provisionalLayer(r, w.rec.layers[0], w.file)}
	}
	r.demoted = false
	r.mu.Unlock()
	s.retire(r, w.gone)
	r.setLayers(w.rec.layers)
	if w.file != nil {
		s.adopt(w)
	}
	if w.directory != "" {
		s.space.used.Add(chunk.HeaderSize)
	}
	if len(w.gone) > 0 {
		if err := s.dropFiles(r.id, w.files); err != nil {
			s.logger.Warn("cannot delete obsolete layers", "chunk", r.id.String(), "error", err)
		}
	}
}

// diskError wraps an error of the disk in one of this package.
func diskError(err error) error {
	switch {
	case err == nil, errors.Is(err, storeapi.ErrNoSpace), errors.Is(err, storeapi.ErrIO):
		return err
	case errors.Is(err, disk.ErrNoSpace):
		return fmt.Errorf("%w: %w", storeapi.ErrNoSpace, err)
	}
	return fmt.Errorf("%w: %w", storeapi.ErrIO, err)
}
