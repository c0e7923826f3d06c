package sim

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/cs/store"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

// pollInterval is the interval at which the metadata servers' state is read. It is also read before
// and after faults.
const pollInterval = 100 * time.Millisecond

// What the system promises about unflushed writes: an acknowledged write survives as long as, of
// the replicas that were in sync when it was made, one has neither lost power nor been dropped.
// losses uses the metadata servers' state to decide when this promise ends for a chunk: when each
// of its in-sync replicas has lost power.
//
// A server that left and was rebuilt has lost nothing, as a rebuild ends with a sync. Nor has a
// server whose replica was not in use when it ended. A disk fault counts as a loss of power. A drop
// may leave only servers that have lost power. If the metadata servers must have known that, the
// promise stays, as the dropped server had the data (R4lastgood, R6confirm, R6prefer). It ends if
// that server was down for a while, because a crashed chunk does not wait for ever.
type losses struct {
	harmed  atomic.Bool // a disk has damaged data
	mu      sync.Mutex
	applied uint64    // index of the newest state read
	looked  int64     // when it was read, on the history's clock
	seen    time.Time // when it was read, on the run's clock
	insync  map[fsm.ChunkKey][]uint32
	files   map[uint64]string       // paths
	lost    marks                   // replicas that have lost power since they became in sync
	since   map[uint32]time.Time    // when each server last lost power
	ruined  marks                   // replicas that their disk has damaged
	gone    map[string]bool         // files that may have lost blocks, as the last good replica was damaged (R10lost)
	tainted map[string]bool         // files with a chunk whose other replicas left or lost power while one was damaged: damaged data may be taken as good (R6)
	parents map[string]string       // of clones: the path of the parent's volume, whose damage they show, too
	counted map[fsm.ChunkKey]uint64 // each chunk's count of losses, from the metadata
	open    map[fsm.ChunkKey]uint64 // the same, for chunks of which all replicas have lost power, at that time; no source is chosen before the count grows
}

// marks is a set of replicas, by chunk and server.
type marks map[fsm.ChunkKey]map[uint32]bool

func (m marks) set(k fsm.ChunkKey, server uint32) {
	if m[k] == nil {
		m[k] = map[uint32]bool{}
	}
	m[k][server] = true
}

// all reports whether the list has servers, and all of them are marked.
func (m marks) all(k fsm.ChunkKey, servers []uint32) bool {
	for _, s := range servers {
		if !m[k][s] {
			return false
		}
	}
	return len(servers) > 0
}

func newLosses() *losses {
	return &losses{insync: map[fsm.ChunkKey][]uint32{}, files: map[uint64]string{}, lost: marks{},
		since: map[uint32]time.Time{}, ruined: marks{}, gone: map[string]bool{},
		tainted: map[string]bool{}, parents: map[string]string{}, counted: map[fsm.ChunkKey]uint64{}, open: map[fsm.ChunkKey]uint64{}}
}

// look reads the newest state of the running metadata servers. now is a tick of the history's
// clock. It returns the tick of the last look.
func (l *losses) look(mds []*mds, now int64) (last int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range mds {
		server := m.running()
		if server == nil {
			continue
		}
		_ = server.View(func(v *fsm.View) error {
			if v.Applied() > l.applied {
				l.applied = v.Applied()
				l.take(v)
			}
			return nil
		})
	}
	last, l.looked, l.seen = l.looked, now, time.Now()
	return last
}

func (l *losses) take(v *fsm.View) {
	before := l.insync
	l.insync = map[fsm.ChunkKey][]uint32{}
	v.Files(func(id uint64, n *fsmpb.Node) bool {
		if n.Directory {
			return true
		}
		if f, err := v.File(id); err == nil {
			l.files[id] = f.Path
		}
		v.Chunks(id, 0, func(index uint32, c *fsm.Chunk) bool {
			k := fsm.ChunkKey{File: id, Index: index}
			l.insync[k] = slices.Clone(c.Insync)
			l.count(k, c.Losses)
			return true
		})
		return true
	})
	for k, insync := range l.insync {
		droppedEarly := func(s uint32) bool {
			return !slices.Contains(insync, s) && !l.lost[k][s] && v.Server(s).GetDownSeconds() == 0
		}
		if l.knownBad(k, insync) && slices.ContainsFunc(before[k], droppedEarly) { // the promise holds: a replica that was dropped since had the data
			delete(l.lost, k)
		}
	}
	for _, gone := range []marks{l.lost, l.ruined} {
		for k, servers := range gone {
			maps.DeleteFunc(servers, func(s uint32, _ bool) bool { return !slices.Contains(l.insync[k], s) })
		}
	}
}

// count updates a chunk's count of losses. The count grows before a source serves clients.
func (l *losses) count(k fsm.ChunkKey, losses uint64) {
	l.counted[k] = losses
	if before, is := l.open[k]; is && losses > before {
		delete(l.open, k)
	}
}

// knownLate is longer than the metadata servers may take a server as good after it has lost power.
const knownLate = 10 * time.Second

// knownBad reports whether all these servers had lost power, and the metadata servers knew that at
// the last look.
func (l *losses) knownBad(k fsm.ChunkKey, servers []uint32) bool {
	for _, s := range servers {
		if l.ruined[k][s] || l.seen.Sub(l.since[s]) < knownLate {
			return false
		}
	}
	return l.lost.all(k, servers)
}

// over returns the chunks of which all in-sync replicas have lost power, each chunk once.
func (l *losses) over() (chunks []fsm.ChunkKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for k, insync := range l.insync {
		if l.ruined.all(k, insync) {
			l.tainted[l.files[k.File]] = true
		}
		if l.lost.all(k, insync) {
			chunks = append(chunks, k)
			delete(l.lost, k)
			l.open[k] = l.counted[k]
			l.tainted[l.files[k.File]] = l.tainted[l.files[k.File]] || len(l.ruined[k]) > 0
		}
	}
	return chunks
}

// restored lets the next look accept a state that is older than the last one.
func (l *losses) restored() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.applied = 0
}

// lostPower records that a server has lost its unsynced data.
func (l *losses) lostPower(server uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.since[server] = time.Now()
	for k, insync := range l.insync {
		if slices.Contains(insync, server) {
			l.lost.set(k, server)
		}
	}
}

// sound records that a server is back with a replica that was not in use when the server ended.
func (l *losses) sound(server uint32, k fsm.ChunkKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.lost[k], server)
	delete(l.open, k)
}

// damage records that a disk is about to damage a server's replica. It returns false if the chunk
// does not have this many other good replicas. Unsynced data of the replica count as lost.
func (l *losses) damage(server uint32, k fsm.ChunkKey, others int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.harmed.Store(true)
	good := 0
	for _, s := range l.insync[k] {
		if s != server && !l.ruined[k][s] {
			good++
		}
	}
	if good < others {
		return false
	}
	l.ruined.set(k, server)
	l.lost.set(k, server)
	if _, is := l.open[k]; is { // a damaged block cannot be told from one that was being written when power was lost
		l.tainted[l.files[k.File]] = true
	}
	return true
}

// damageLast records that a block of a chunk's only in-sync replica is about to be damaged. It
// returns false if the server does not have that replica.
func (l *losses) damageLast(server uint32, k fsm.ChunkKey) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Equal(l.insync[k], []uint32{server}) || l.ruined[k][server] {
		return false
	}
	l.harmed.Store(true)
	l.tainted[l.files[k.File]], l.gone[l.files[k.File]] = true, true
	return true
}

// clone records the parent of a clone.
func (l *losses) clone(path, of string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if path != of { // otherwise the volume was switched
		l.parents[path] = of
	}
}

// shows reports whether files contains a file, or one that it was cloned from.
func (l *losses) shows(files map[string]bool, path string) bool {
	of, is := l.parents[path]
	return files[path] || is && l.shows(files, of)
}

// isGone reports whether a file may have lost blocks.
func (l *losses) isGone(path string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.shows(l.gone, path)
}

// unrecoverable returns the chunks of which all in-sync replicas were damaged, because the others
// were dropped while one was. The system does not promise to survive that.
func (l *losses) unrecoverable() (chunks []fsm.ChunkKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for k, insync := range l.insync {
		if l.ruined.all(k, insync) {
			chunks = append(chunks, k)
		}
	}
	return chunks
}

// unrecoverable reports whether a chunk has no good replica left. Requests that need it cannot
// succeed.
func (s *Sim) unrecoverable() bool {
	s.look()
	lost := s.losses.unrecoverable()
	if len(lost) > 0 {
		s.trace.logf("sim", "of chunks %v no good replica is left", lost)
	}
	return len(lost) > 0
}

// mayShowDamage reports whether a read from a file may return damaged data.
func (l *losses) mayShowDamage(path string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.shows(l.tainted, path)
}

// mayShowDamage reports whether a read from a file may return damaged data by now.
func (s *Sim) mayShowDamage(path string) bool {
	if !s.losses.harmed.Load() {
		return false
	}
	s.look()
	return s.losses.mayShowDamage(path)
}

// look reads the metadata servers' state, and adds to the history what may have been lost since the
// last look.
func (s *Sim) look() (now int64) {
	s.noteSnapshots()
	now = s.history.tick()
	since := s.losses.look(s.mds, now)
	s.mayLose(s.losses.over(), since)
	return now
}

// loseUnflushed records that unflushed writes of all volumes may be lost.
func (s *Sim) loseUnflushed(since int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.volumes {
		s.history.lose(v.number, 0, maxSize/block.SectorSize, since)
	}
}

func (s *Sim) mayLose(chunks []fsm.ChunkKey, since int64) {
	for _, k := range chunks {
		if v := s.volumeOf(k.File); v != nil {
			s.trace.logf("sim", "volume %d, chunk %d: unflushed writes may be lost", v.number, k.Index)
			s.history.lose(v.number, int64(k.Index)*chunkSectors, chunkSectors, since)
		}
	}
}

// losePower calls f, which makes a server lose unsynced data, and records that.
func (s *Sim) losePower(server uint32, f func()) {
	s.look()
	f()
	s.look() // the server may have got new replicas before it ended
	s.losses.lostPower(server)
	s.look()
}

// mayDamage reports whether a disk may damage a server's replica of a chunk now.
func (s *Sim) mayDamage(server uint32, k fsm.ChunkKey, others int) bool {
	s.look()
	ok := s.losses.damage(server, k, others)
	s.look()
	return ok
}

// watch reads the metadata servers' state at intervals until the workload ends.
func (s *Sim) watch() {
	for !s.stopping() {
		s.pause(pollInterval)
		s.look()
	}
}

// countSound records which replicas of a restarted server were not in use when it ended.
func (s *Sim) countSound(c *chunkServer) {
	c.store.Inventory(func(r store.Replica) bool {
		if r.Unverified == store.Sound && r.State == store.InSync {
			s.losses.sound(c.id, fsm.ChunkKey{File: r.ID.File, Index: r.ID.Index})
		}
		return true
	})
}
