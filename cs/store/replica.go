package store

import (
	"slices"
	"sync"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
	"pstorage/internal/chanmutex"
	"pstorage/meta/rules"
)

// file has the store's state of a volume's file: its fence, and its replicas here.
type file struct {
	id    uint64
	left  rules.Set                // rules that tests leave out
	epoch atomic.Uint64            // the durable epoch
	gone  atomic.Pointer[LayerSet] // layers that are gone, durably; nil: none
	clone atomic.Bool              // a request has said that the file is a clone
	ctl   sync.Mutex               // held while the epoch changes

	origin atomic.Pointer[string] // see Preparation.Origin; nil: none
	merges mergeSurvey

	flush   batcher
	crashed atomic.Pointer[[]*replica] // unverified when the store was opened; nil once a flush finds all verified
	failed  atomic.Int32               // replicas that lost data and were not dropped yet: Flush fails

	habit flushHabit
	paced atomic.Int64 // until when writes wait for the disk to catch up, on the clock of writeback

	mu       sync.Mutex
	replicas map[uint32]*replica
	bases    map[uint32]*baseOrigin // of the replicas that have been the base of a rebuild
	dirty    []*layer               // written since the last flush began or, with a journal, since the last checkpoint began
	bypassed []*layer               // with writes that bypassed the journal since the last flush began
}

// replica is a replica of one chunk of a file. Its fields change only with both ctl and mu held;
// either lock is enough to read them. They are ordered to avoid padding.
type replica struct {
	id   chunk.ID
	file *file

	ctl chanmutex.Mutex // held while the durable state changes, also during the transaction
	mu  sync.RWMutex    // shared: reads and writes of blocks; exclusive: operations that must not see a write half done

	state       State           // 0: not created yet, or removed
	unverified  UnverifiedCause // during a rebuild, of its base
	damaged     bool            // durable: must not be the base of a rebuild
	demoted     bool            // the metadata servers know that the replica is no member
	pulled      bool            // a syncing replica whose pull is complete
	trustedBase bool            // its version is one at which it was a member, and it has shown no fault; guarded by mu
	flushable   bool            // unverified, but a flush need not wait for that (R9early); guarded by mu
	stateBefore State           // the state before a failure was recorded; guarded by ctl
	blocks      uint32
	old         uint32 // number of a file to be removed; see record
	version     uint64
	layers      []*layer // ascending; the last takes writes
	rebuild     *rebuild // of a syncing replica, from Prepare on; lost when the process ends

	since uint64 // records of the journal with lower numbers are not for this replica, or are in its files

	pack packRef // from which absent blocks are read (pack_read.go)
	seal *seal   // only in memory (pack_adopt.go); guarded by ctl

	removed atomic.Uint32 // how many replicas of this chunk were removed here

	failed       atomic.Bool // written data were lost (R8): refuses all requests
	unrewritable atomic.Bool // ... and not only by failed syncs or writes: cannot be rewritten (rewrite)
	lastCopy     atomic.Bool // ... and is the last one of its chunk, and still has to be rewritten
	reported     atomic.Bool // OnBadReplica was called
	inJournal    atomic.Bool // the journal has had records of it since the store was opened

	verified    atomic.Int64 // unix time; 0: never
	postponedAt atomic.Int64 // since when its verification has been postponed because clients write it; unix time; 0: it was not

	changes *changeRecord // the latest; guarded by mu
	cleanAt atomic.Uint64 // see History.CleanAt
	log     activity
	reclaim reclaim
}

// activity is a replica's place in the activity log (R5open).
type activity struct {
	mu      sync.Mutex
	adding  *batch      // its entry that is being made durable
	open    atomic.Bool // in the log, durably
	touched atomic.Bool // a write has begun since MarkClean cleared this
	unused  atomic.Bool // never in the log: nothing was written since the replica was created

	quiet   atomic.Int64  // Unix nanoseconds at which the leader began to watch it; each write resets this
	entries atomic.Uint64 // how often it has begun to enter the log since the store was opened
	// ambiguous has the blocks to which a write may have left the checksum as it was, since the
	// replica entered the log. After a restart or a rebuild, those are all.
	ambiguous regions
}

// use is what a request needs of a replica.
type use uint8

const (
	useRead  use = iota // its blocks, as those of a source
	useTable            // its codes, which a rebuild compares too
	useWrite
)

// check returns nil if a request is admitted, or else the reason why not (R2). The caller holds
// r.mu.
func (r *replica) check(a storeapi.Access, u use) error {
	if a.Frozen && u == useWrite {
		return storeapi.ErrInvalid
	}
	if !a.Peer && !a.Frozen && !r.file.left.Has(rules.R5fence) {
		if have := r.file.epoch.Load(); a.Epoch != have {
			return storeapi.ErrStaleEpoch{Have: have}
		}
	}
	switch {
	case r.state == 0 || r.state == removing:
		return storeapi.ErrNoChunk
	case a.Former && a.Peer && u == useRead:
		return nil
	case r.failed.Load():
		return storeapi.ErrIO
	case r.state == Stale:
		return storeapi.ErrStaleReplica
	case a.CatchUp:
		return r.checkCatchUp(a)
	case r.unverified != Sound && r.rebuild == nil && !(a.Unverified && u == useRead):
		return storeapi.ErrUnverified
	case a.Version != r.version && !r.file.left.Has(rules.R2version):
		return storeapi.ErrStaleVersion{Have: r.version}
	case r.state == InSync:
		return nil
	}
	return r.checkSyncing(a, u)
}

func (r *replica) checkSyncing(a storeapi.Access, u use) error {
	switch {
	case u == useWrite && r.rebuild != nil:
		return nil
	case u == useTable && a.Peer:
		return nil
	}
	return storeapi.ErrStaleReplica
}

// layer returns the replica's layer of that number, or nil.
func (r *replica) layer(num uint32) *layer {
	for i := len(r.layers) - 1; i >= 0; i-- {
		if r.layers[i].num == num {
			return r.layers[i]
		}
	}
	return nil
}

// top returns the layer that takes writes, or nil.
func (r *replica) top() *layer {
	if len(r.layers) == 0 {
		return nil
	}
	return r.layers[len(r.layers)-1]
}

// taking returns the layer of that number if it takes writes. That is the last layer or, if the
// layers after it were only created ahead of a snapshot (BeginLayer) and are still empty, the one
// before those.
func (r *replica) taking(num uint32) *layer {
	for _, l := range r.above(num) {
		if !l.table.complete() || !l.blank.Load() {
			return nil
		}
		if !l.used.Load() {
			l.used.Store(true) // keeps its table in memory, which shows that it is empty
		}
	}
	return r.layer(num)
}

// above returns the layers of higher numbers.
func (r *replica) above(num uint32) []*layer { return r.layers[len(r.chain(num)):] }

// frozen tells whether a layer above that number is known to have a code.
func (r *replica) frozen(num uint32) bool {
	return slices.ContainsFunc(r.above(num), func(l *layer) bool { return l.table.complete() && !l.blank.Load() })
}

// part returns the layers that layer num consists of, bottom first: itself, and those with the next
// below numbers below it.
func (r *replica) part(num, below uint32) []*layer {
	chain := r.chain(num)
	n := len(chain)
	for n > 0 && chain[n-1].num >= num-min(below, num) {
		n--
	}
	return chain[n:]
}

// chain returns the layers that a read at layer num sees, bottom first.
func (r *replica) chain(num uint32) []*layer {
	n := len(r.layers)
	for n > 0 && r.layers[n-1].num > num {
		n--
	}
	return r.layers[:n]
}

// record returns the replica's state in its durable form.
func (r *replica) record() record {
	rec := record{state: r.state, damaged: r.damaged, pulled: r.pulled, blocks: r.blocks, version: r.version, since: r.since}
	rec.old, rec.pack = r.old, r.pack
	for _, l := range r.layers {
		rec.layers = append(rec.layers, l.num)
		rec.name(l.num, l.file)
	}
	return rec
}

// layersOf returns the recorded layers, none of which is open.
func (r record) layersOf(of *replica) []*layer {
	layers := make([]*layer, len(r.layers))
	for i, num := range r.layers {
		layers[i] = &layer{r: of, num: num, file: r.file(num)}
	}
	return layers
}

// name records the number in the name of a layer's file.
func (r *record) name(layer, file uint32) {
	if layer == file {
		return
	}
	if r.files == nil {
		r.files = map[uint32]uint32{}
	}
	r.files[layer] = file
}

// set updates the mirror in memory to a record that has become durable.
func (r *replica) set(rec record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.assign(rec)
}

// assign is set for a caller that holds mu exclusively.
func (r *replica) assign(rec record) {
	r.trackChanges(rec)
	r.trackClean(rec)
	r.state, r.damaged, r.pulled = rec.state, rec.damaged, rec.pulled
	r.blocks, r.version, r.since, r.old, r.pack = rec.blocks, rec.version, rec.since, rec.old, rec.pack
}

const shardCount = 64

// shard is a part of the map of replicas. Several parts keep connections from competing for one
// lock.
type shard struct {
	mu sync.RWMutex
	m  map[chunk.ID]*replica
	_  [32]byte // keeps shards in different cache lines
}

func (s *Store) shard(id chunk.ID) *shard {
	h := (id.File*0x9e3779b97f4a7c15 + uint64(id.Index)) * 0xff51afd7ed558ccd
	return &s.shards[h>>58]
}

func (s *Store) lookup(id chunk.ID) *replica {
	sh := s.shard(id)
	sh.mu.RLock()
	r := sh.m[id]
	sh.mu.RUnlock()
	return r
}

// admit is lookup for a request. If there is no replica, it returns ErrStaleEpoch if the epoch was
// wrong too.
func (s *Store) admit(id chunk.ID, a storeapi.Access) (*replica, error) {
	if s.closed.Load() {
		return nil, storeapi.ErrClosed
	}
	if r := s.lookup(id); r != nil {
		return r, nil
	}
	if f := s.file(id.File, false); f != nil && !a.Peer && !a.Frozen && f.epoch.Load() != a.Epoch {
		return nil, chunkError(id, storeapi.ErrStaleEpoch{Have: f.epoch.Load()})
	}
	return nil, chunkError(id, storeapi.ErrNoChunk)
}

// place returns the replica with this id. If there is none, it creates one in state 0.
func (s *Store) place(id chunk.ID) *replica {
	if r := s.lookup(id); r != nil {
		return r
	}
	f := s.file(id.File, true)
	sh := s.shard(id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	r := sh.m[id]
	if r == nil {
		r = &replica{id: id, file: f}
		sh.m[id] = r
		f.mu.Lock()
		f.replicas[id.Index] = r
		f.mu.Unlock()
	}
	return r
}

func (s *Store) file(id uint64, make bool) *file {
	s.filesMu.RLock()
	f := s.files[id]
	s.filesMu.RUnlock()
	if f != nil || !make {
		return f
	}
	s.filesMu.Lock()
	defer s.filesMu.Unlock()
	if f = s.files[id]; f == nil {
		f = &file{id: id, left: s.options.LeftOut, replicas: map[uint32]*replica{}}
		s.files[id] = f
	}
	return f
}

// all returns the file's replicas.
func (f *file) all() []*replica {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := make([]*replica, 0, len(f.replicas))
	for _, r := range f.replicas {
		all = append(all, r)
	}
	return all
}
