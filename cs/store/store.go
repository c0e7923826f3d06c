package store

import (
	"errors"
	"fmt"
	"log/slog"
	"path"
	"sync"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/journal"
	"pstorage/cs/storeapi"
	"pstorage/meta/rules"
)

// Store is the Engine on one disk.
type Store struct {
	catchUps

	fs      disk.FS
	dir     string
	options Options
	logger  *slog.Logger

	db           *committer
	reporter     *reporter
	space        space
	cache        cache
	directories  directories
	marks        provisionalMarks
	aside        quarantine
	turn         atomic.Uint64 // of NextToVerify
	mergeLast    int
	mergeEarly   int
	syncs        chan struct{}    // one element for each sync in progress
	journal      *journal.Journal // nil: none
	internal     bool             // the journal is an internal one
	tornJournal  bool             // see Replica.TornJournal
	retired      atomic.Bool      // the internal journal has failed, and the store goes on without it
	checkpointer *checkpointer
	writeback    writeback
	notes        writeNotes
	partials     atomic.Int64 // partial blocks that rebuilds keep
	unaligned    unaligned
	intents      chan struct{} // one element for each intent in the database

	generation atomic.Pointer[Generation]
	changed    *atomic.Int64
	found      int64

	shards  [shardCount]shard
	filesMu sync.RWMutex
	files   map[uint64]*file

	noHoles bool // the file system does not tell which blocks were never written (write_first.go)
	closed  atomic.Bool
	unclean atomic.Bool // something could not be made durable, so the store must not be marked as closed clean
	audit   fileAudit
}

var _ Engine = (*Store)(nil)

// Create makes an empty store in a directory, and the directory if there is none.
func Create(fsys disk.FS, dir string) error {
	if err := fsys.MkdirAll(dir + "/" + chunksName); err != nil {
		return fmt.Errorf("cannot create the chunk store in %s: %w", dir, err)
	}
	db, err := openState(fsys, dir, true)
	if err != nil {
		return fmt.Errorf("cannot create the chunk store in %s: %w", dir, err)
	}
	err = db.Commit([]disk.Change{
		currentFormat(),
		{Key: metaKey(metaClean), Value: []byte{1}},
	})
	if err = errors.Join(err, db.Close()); err == nil {
		err = errors.Join(fsys.SyncDir(dir), fsys.SyncDir(path.Dir(dir)))
	}
	if err != nil {
		return fmt.Errorf("cannot create the chunk store in %s: %w", dir, err)
	}
	return nil
}

// Open opens the store in a directory. If the store was not closed, the replicas that were open
// when it was last used are unverified (R6).
func Open(fsys disk.FS, dir string, o Options) (*Store, error) {
	db, err := openState(fsys, dir, false)
	if err != nil {
		return nil, fmt.Errorf("cannot open the chunk store in %s: %w", dir, err)
	}
	s, err := open(fsys, dir, o, db)
	if errors.Is(err, disk.ErrNoSpace) && releaseHeldSpace(fsys, dir, o.HeldReserve) {
		s, err = open(fsys, dir, o, db)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot open the chunk store in %s: %w", dir, errors.Join(err, db.Close()))
	}
	return s, nil
}

func open(fsys disk.FS, dir string, o Options, db dated) (*Store, error) {
	boot, err := fsys.Boot()
	if err != nil {
		return nil, err
	}
	was, err := loadState(db)
	if err != nil {
		return nil, err
	}
	cache := currentPageCache(fsys, boot, dir, was.journal)
	s := newStore(fsys, dir, o)
	if err := fsys.CheckHoles(dir); err != nil {
		s.noHoles = true
		s.logger.Warn("first writes to clones and after snapshots are slow on this disk because each one is synchronous", "dir", dir, "reason", err)
	}
	s.generation.Store(new(was.generation)) // a copy, or all of was would stay in memory
	s.changed, s.found = db.last, was.changed
	if err := s.openJournal(was); err != nil {
		return nil, err
	}
	if was.format != storeFormat {
		err = db.Commit([]disk.Change{currentFormat()})
	}
	if err == nil {
		err = entryLog{s}.recover(was, db)
	}
	if err == nil {
		err = s.Packing().finishAdoptions(was, db)
	}
	if err == nil {
		err = s.recoverProvisional(was, db, !cache.continues(was.cache))
	}
	if isTemporary(err) {
		err = unusable(err) // as in the replay, which this prepares
	}
	if err == nil {
		err = db.Commit(was.begin(cache, o.LeftOut))
	}
	if err == nil {
		err = s.recoverJournal(was, db)
	}
	if err == nil {
		err = s.recoverIntents(was, db)
	}
	if err == nil && s.journal == nil && o.InternalJournal > 0 {
		err = s.beginInternal(was, db)
	}
	if err != nil {
		if s.journal != nil {
			err = errors.Join(err, s.journal.Close())
		}
		return nil, err
	}
	s.fill(was)
	s.notes.open(fsys, dir, was.hasUnverifiedMember())
	s.space.restore(was)
	s.db = newCommitter(usageDB{db, &s.space}, s.stateFailed)
	go s.reporter.run(s.handleReport)
	if s.journal != nil {
		s.checkpointer.running.Go(s.checkpointLoop)
		s.checkpointer.running.Go(s.confirmLoop)
	}
	go s.writebackLoop()
	if err := s.finishRemovals(); err != nil {
		s.logger.Warn("cannot finish deleting replicas", "error", err)
	}
	s.removeOld()
	s.space.hold()
	s.repeatDamage()
	s.audit.start(s)
	return s, nil
}

// repeatDamage reports replicas that were found bad in an earlier run; they go on serving their
// good blocks. Unverified replicas have to be cleared first.
func (s *Store) repeatDamage() {
	for i := range s.shards {
		for _, r := range s.shards[i].m {
			if r.damaged && r.state == InSync && r.unverified == Sound {
				s.reportBad(r, "it was previously marked as corrupt", true)
			}
		}
	}
}

// begin decides which replicas are unverified, and returns the changes that make this durable
// before any request is served.
func (w *saved) begin(cache pageCache, left rules.Set) []disk.Change {
	changes := []disk.Change{
		{Key: metaKey(metaBoot), Value: []byte(cache)},
		{Key: metaKey(metaClean), Value: []byte{0}},
	}
	if w.torn && !w.hasUnverifiedMember() {
		w.torn, changes = false, append(changes, disk.Change{Key: metaKey(metaTorn)})
	}
	if w.clean || left.Has(rules.R6unverified) {
		return changes
	}
	cause := ProcessDied
	if !cache.continues(w.cache) {
		cause = MachineDied
	}
	for id, had := range w.activity {
		if had < cause {
			w.activity[id] = cause
			changes = append(changes, disk.Change{Key: idKey(kindActivity, id), Value: []byte{byte(cause)}})
		}
	}
	return changes
}

func (w *saved) hasUnverifiedMember() bool {
	for id, cause := range w.activity {
		if cause != Sound && w.replicas[id].state != Stale {
			return true
		}
	}
	return false
}

func newStore(fsys disk.FS, dir string, o Options) *Store {
	s := &Store{fs: fsys, dir: dir, options: o, logger: o.Logger, reporter: newReporter(),
		cache:       cache{maxFiles: o.maxFiles(), maxTables: o.maxTableBytes()},
		directories: directories{fs: fsys},
		syncs:       make(chan struct{}, parallelSyncs),
		intents:     make(chan struct{}, atomicWrites), mergeLast: mergeLast, mergeEarly: mergeEarly,
		files: map[uint64]*file{},
	}
	s.catchUps = catchUps{s}
	if s.logger == nil {
		s.logger = slog.New(slog.DiscardHandler)
	}
	reserve := o.Reserve
	if reserve == 0 {
		reserve = DefaultReserve
	}
	s.writeback.init()
	s.space = space{fs: fsys, dir: dir, reserve: max(0, reserve), held: openHeldSpace(fsys, dir, o.HeldReserve)}
	for i := range s.shards {
		s.shards[i].m = map[chunk.ID]*replica{}
	}
	return s
}

// fill creates the mirror in memory of the saved state.
func (s *Store) fill(was *saved) {
	s.tornJournal = was.torn
	for id, epoch := range was.epochs {
		s.file(id, true).epoch.Store(epoch)
	}
	for id, origin := range was.origins {
		s.file(id, true).origin.Store(&origin)
	}
	for id, g := range was.gone {
		s.file(id, true).gone.Store(&g)
	}
	for id, rec := range was.replicas {
		r := s.place(id)
		r.assign(rec)
		r.layers = rec.layersOf(r)
		cause, open := was.activity[id]
		if r.unverified = cause; cause != Sound {
			r.file.addCrashed(r)
		}
		r.log.open.Store(open)
		r.log.ambiguous.reset(open)
		r.log.unused.Store(was.unused[id])
		r.verified.Store(was.verified[id])
	}
}

func (s *Store) stateFailed(err error) {
	s.unclean.Store(true)
	s.reporter.add(report{what: err.Error()})
}

// Close implements Engine. It waits for requests in progress, and refuses later ones.
func (s *Store) Close() error {
	if s.closed.Swap(true) {
		return storeapi.ErrClosed
	}
	s.audit.stop()
	s.writeback.stop()
	s.stopJournal()
	var dirty []*layer
	for r := range s.replicas() {
		dirty = append(dirty, r.dirtyLayers()...)
	}
	_ = s.syncLayers(dirty) // in parallel; closeReplica reports the replicas that have failed
	var errs []error
	var last []*replica
	for r := range s.replicas() {
		if r.lastCopy.Load() {
			last = append(last, r)
			continue
		}
		errs = append(errs, s.closeReplica(r))
	}
	s.reporter.close()
	errs = append(errs, s.closeJournal())
	if !s.unclean.Load() { // failed replicas are recorded as such
		errs = append(errs, s.db.commit(s.closedClean()...))
	}
	for _, r := range last { // last, because it may take long
		if err := s.rewrite(r); err != nil {
			s.logger.Error("cannot rewrite the last replica of a chunk; it is no longer trusted", "chunk", r.id.String(), "error", err)
		}
		errs = append(errs, s.closeReplica(r))
	}
	s.notes.close()
	errs = append(errs, s.db.close())
	return errors.Join(errs...)
}

// closedClean returns the changes which record that all writes are in the chunk files. An internal
// journal ends here.
func (s *Store) closedClean() []disk.Change {
	changes := []disk.Change{{Key: metaKey(metaClean), Value: []byte{1}}, withoutEntries()}
	if s.internal {
		changes = append(changes, disk.Change{Key: metaKey(metaJournal)})
	}
	return changes
}

// closeReplica syncs and closes the files of a replica for good.
func (s *Store) closeReplica(r *replica) error {
	r.ctl.Lock()
	defer r.ctl.Unlock()
	var errs []error
	layers := r.layersToClose()
	for _, l := range layers {
		errs = append(errs, s.syncLayer(l)) // most of the data, while requests in progress go on
	}
	for _, l := range layers {
		errs = append(errs, s.closeSynced(l))
	}
	r.rebuild.end()
	return errors.Join(errs...)
}

// layersToClose returns the layers that are open or, so that their syncs report it, all layers of a
// failed replica. The store is closed, so no other layer is opened later.
func (r *replica) layersToClose() (layers []*layer) {
	r.mu.Lock() // waits for requests in progress
	defer r.mu.Unlock()
	for _, l := range r.layers {
		if l.f != nil || r.failed.Load() {
			layers = append(layers, l)
		}
	}
	return layers
}

func (s *Store) closeSynced(l *layer) error {
	l.sync.running.Lock()
	defer l.sync.running.Unlock()
	l.r.mu.Lock()
	defer l.r.mu.Unlock()
	err := s.syncLocked(l)
	return errors.Join(err, s.forget([]*layer{l}))
}
