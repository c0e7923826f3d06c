package sessions

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/meta/chunks/chunkset"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// Stream is the connection to a chunk server.
type Stream interface {
	Send(*metapb.ToServer) error
	Recv() (*metapb.FromServer, error)
	Context() context.Context
}

// Health says what may be wrong with a member's replica.
type Health int

// In the order of preference for a source (R6prefer).
const (
	Sound       Health = iota
	ProcessDied        // the chunk server's process ended uncleanly with the chunk open
	MachineDied        // its operating system ended uncleanly with the chunk open
	Unreadable         // a block of it cannot be read: the source only if no other replica can be
	Outdated           // it comes from an old copy of the server's folder: the source only if there is no other
	Missing            // missing or damaged: a source only as a last resort (Crash)
	Corrupt            // it failed a checksum: not even the base of a rebuild
	levels
)

// Session is the connection with one server, from Register until its stream ends.
type Session struct {
	ID          uint32
	Incarnation uint64
	Address     string
	Host        string
	Version     string

	Damaged     Suspects // replicas that the server deletes when a rebuild onto it begins
	TornJournal Suspects // unverified replicas whose journal ended in an incomplete record

	registry *Registry
	log      *slog.Logger
	out      chan *metapb.ToServer
	done     chan struct{}
	admitted atomic.Bool
	failing  atomic.Bool
	probing  atomic.Bool
	lastSeen atomic.Int64 // ns since registry.started
	folder   *folder
	created  time.Time

	cameUnsound bool // it had unverified replicas when it attached; set before admitted

	mu        sync.Mutex
	err       error
	beat      *metapb.Heartbeat
	rate      float64 // operations per second, between the last two heartbeats
	steady    float64 // the same, over steadySpan
	beatAt    time.Time
	nextID    uint64
	pending   map[uint64]*pending
	queue     []*queuedCall
	queueWake chan struct{}
	preparing map[fsm.ChunkKey]int
	unsound   [levels]chunkset.Set      // by Health; [Sound] is not used
	crashed   [len(causes)]chunkset.Set // unverified replicas, by cause
	unusable  chunkset.Set              // see Crash
	shards    shardState
	leftover  chunkset.Set           // replicas without a record
	spared    chunkset.Set           // leftovers that are not stale yet (spared.go)
	ahead     map[fsm.ChunkKey]Newer // replicas of higher versions than the chunk table has: members', and, while it is being verified, others'
	files     map[uint64]Heard       // the highest epochs and layers of files that it knows, while the chunk table is being verified
	records   []*metapb.FileRecord   // likewise
	since     time.Time              // it was admitted
	scrubbing *metapb.Scrubbing
	dates     map[uint64]FileDates // by file

	unusableAt     time.Time            // of the last addition to unusable
	firstComplaint map[uint64]time.Time // by file (reconnect.go)
}

func newSession(r *Registry, reg *metapb.Register) *Session {
	s := &Session{ID: reg.Id, Incarnation: reg.Incarnation, Address: reg.Address, Host: reg.Host, Version: reg.Version, folder: &folder{register: reg},
		registry: r, log: r.log.With("server", reg.Id), out: make(chan *metapb.ToServer, maxQueue), done: make(chan struct{}),
		pending: map[uint64]*pending{}, created: time.Now(), queueWake: make(chan struct{}, 1), preparing: map[fsm.ChunkKey]int{},
		dates: map[uint64]FileDates{}, ahead: map[fsm.ChunkKey]Newer{}, firstComplaint: map[uint64]time.Time{}}
	s.folder.writes.Store(reg.Generation.GetWrites())
	s.folder.beats.Store(reg.Generation.GetBeats())
	s.markSeen()
	return s
}

func (s *Session) markSeen() { s.lastSeen.Store(int64(time.Since(s.registry.started))) }

func (s *Session) admittedAt() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.since
}

func (s *Session) lastContact() time.Time {
	return s.registry.started.Add(time.Duration(s.lastSeen.Load()))
}

// Up tells whether the server is admitted and attached, and has sent something lately.
func (s *Session) Up() bool {
	select {
	case <-s.done:
		return false
	default:
		return s.admitted.Load() && time.Since(s.lastContact()) < InactiveAfter
	}
}

// Fail notes that the server's disk is failing: it gets no new replicas in this session.
func (s *Session) Fail() { s.failing.Store(true) }

// Failing tells whether the server's disk is failing.
func (s *Session) Failing() bool { return s.failing.Load() }

// End ends the session, its stream, and every command that waits for an answer.
func (s *Session) End(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return
	}
	s.err = why
	close(s.done)
	for id, p := range s.pending {
		delete(s.pending, id)
		p.finish(nil, fmt.Errorf("chunk server %d: %w: %w", s.ID, ErrGone, why))
	}
	for _, c := range s.queue {
		c.fail(fmt.Errorf("chunk server %d: %w: %w", s.ID, ErrGone, why))
	}
	s.queue = nil
}

// Done is closed when the session has ended.
func (s *Session) Done() <-chan struct{} { return s.done }

// send queues a message. Called with mu held.
func (s *Session) send(m *metapb.ToServer) error {
	if s.err != nil {
		return fmt.Errorf("chunk server %d: %w: %w", s.ID, ErrGone, s.err)
	}
	select {
	case s.out <- m:
		return nil
	default:
		return fmt.Errorf("chunk server %d: %w", s.ID, ErrBusy)
	}
}

// write sends the queued messages until the session ends. The committed position, and changes of
// the protection, go with them, or in a message of their own.
func (s *Session) write(stream Stream, committed func(*metapb.ToServer), protection func(*metapb.ToServer) bool, state State) {
	tick := time.NewTicker(HeartbeatEvery)
	defer tick.Stop()
	var told uint64
	for {
		m := &metapb.ToServer{}
		select {
		case m = <-s.out:
			committed(m)
			protection(m)
		case <-tick.C:
			committed(m)
			if !protection(m) && m.GetCommitted().GetIndex() == told {
				continue
			}
		case <-s.done:
			return
		}
		m.Uncompared = MayHaveDiverged(state)
		told = m.GetCommitted().GetIndex()
		if err := stream.Send(m); err != nil {
			s.End(err)
			return
		}
	}
}

// read handles the server's messages until its stream ends.
func (s *Session) read(stream Stream, bad func(*Session, *metapb.BadReplicas)) {
	for {
		m, err := stream.Recv()
		if err != nil {
			s.End(err)
			return
		}
		s.markSeen()
		switch m := m.Message.(type) {
		case *metapb.FromServer_Heartbeat:
			s.beatWith(m.Heartbeat)
			s.confirm(m.Heartbeat.Question)
		case *metapb.FromServer_Question:
			s.confirm(m.Question.Number)
		case *metapb.FromServer_Result:
			s.result(m.Result)
		case *metapb.FromServer_Progress:
			s.progress(m.Progress)
		case *metapb.FromServer_Scrubbed:
			s.scrubbed(m.Scrubbed)
		case *metapb.FromServer_BadReplicas:
			bad(s, m.BadReplicas)
		default:
			s.End(fmt.Errorf("%T after admission: %w", m, ErrProtocol))
			return
		}
	}
}

// confirm answers a chunk server's question whether it is current. The answer proves that: a server
// that was set back would not get it on this stream (R6revert). If too many messages are queued for
// the server, confirm sends none, and the server asks again.
func (s *Session) confirm(question uint64) {
	if question == 0 { // a version that asks no questions
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.send(&metapb.ToServer{Confirmed: question}); err != nil {
		s.log.Debug("no response to the confirmation request", "error", err)
	}
}

func (s *Session) beatWith(b *metapb.Heartbeat) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.folder.beat(b)
	now := time.Now()
	if s.beat != nil {
		before, after := s.beat.Reads+s.beat.Writes, b.Reads+b.Writes
		if took := now.Sub(s.beatAt).Seconds(); took > 0 && after >= before {
			s.rate = float64(after-before) / took
			s.steady += (s.rate - s.steady) * -math.Expm1(-took/steadySpan.Seconds())
		}
	}
	s.beat, s.beatAt = b, now
}

// Load returns the last heartbeat (nil before the first), and the operations per second between the
// last two.
func (s *Session) Load() (beat *metapb.Heartbeat, rate float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.beat, s.rate
}

// Steady returns the operations per second, averaged over steadySpan, so that a short burst does
// not move data.
func (s *Session) Steady() float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.steady
}

// Health returns what is wrong with the server's replica of a chunk.
func (s *Session) Health(k fsm.ChunkKey) Health {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shards.bad.Has(k) {
		return Missing
	}
	for level := ProcessDied; level < levels; level++ {
		if s.unsound[level].Has(k) {
			return level
		}
	}
	return Sound
}

// Unsound returns at most limit chunks whose replica on this server is not sound.
func (s *Session) Unsound(limit int) (keys []fsm.ChunkKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for level := ProcessDied; level < levels; level++ {
		keys = append(keys, s.unsound[level].Some(limit-len(keys))...)
	}
	return keys
}

// UnsoundCount returns the number of chunks whose replica on this server is not sound.
func (s *Session) UnsoundCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unsoundCount()
}

func (s *Session) unsoundCount() (n int) {
	for level := ProcessDied; level < levels; level++ {
		n += s.unsound[level].Len()
	}
	return n
}

// SetHealth records what is wrong with a replica.
func (s *Session) SetHealth(k fsm.ChunkKey, level Health) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mark(k, level)
}

func (s *Session) mark(k fsm.ChunkKey, level Health) {
	if packpb.IsShard(k.File) {
		if s.shards.bad.Remove(k); level != Sound {
			s.shards.bad.Add(k)
		}
		return
	}
	for l := ProcessDied; l < levels; l++ {
		s.unsound[l].Remove(k)
	}
	if level != Sound {
		s.unsound[level].Add(k)
	}
	s.markCrash(k, level)
}

// Clear makes a replica count as sound: it was found whole, or is not a member's any more.
func (s *Session) Clear(k fsm.ChunkKey) { s.SetHealth(k, Sound) }

// Leftovers returns at most limit replicas without a record. Until the server has been admitted for
// the grace period, it returns only those of deleted files.
func (s *Session) Leftovers(grace time.Duration, limit int) (keys []fsm.ChunkKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leftover.Len() == 0 || time.Since(s.since) >= grace {
		return s.leftover.Some(limit)
	}
	_ = s.registry.state.View(func(v *fsm.View) error { // after an error, the next sweep asks again
		keys = s.leftover.SomeOf(v.WasDeleted, limit)
		return nil
	})
	return keys
}

// Forgotten notes that the chunk table may have no record of a server's replicas any more. The
// server may just be attaching, and have been admitted by the table as it was before.
func (r *Registry) Forgotten(server uint32, keys []fsm.ChunkKey) {
	s := r.Attached(server)
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range keys {
		s.leftover.Add(k)
	}
}

// DropLeftover takes a replica off the list of those without a record.
func (s *Session) DropLeftover(k fsm.ChunkKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leftover.Remove(k)
}

// Newer is a replica that is newer than the chunk table.
type Newer struct {
	Version uint64
	Blocks  uint32 // in the chunk, of 4096 bytes
}

// Ahead returns the replicas that had higher versions than the chunk table when the server was
// admitted.
func (s *Session) Ahead() map[fsm.ChunkKey]Newer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.ahead)
}

// Heard is the highest epoch, and the highest layer, that a chunk server knows of a file.
type Heard struct {
	Epoch uint64
	Layer uint32
}

// Max is the higher of each.
func (h Heard) Max(other Heard) Heard {
	return Heard{max(h.Epoch, other.Epoch), max(h.Layer, other.Layer)}
}

// Heard returns the epochs and layers that a server knew of its replicas' files, if it was admitted
// while the chunk table was being verified.
func (s *Session) Heard() map[uint64]Heard {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.files // never changed after admission
}

// Records returns what else such a server has on record about its replicas' files.
func (s *Session) Records() []*metapb.FileRecord {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.records // never changed after admission
}

// Followed takes a replica off the list of newer ones, as the chunk table has followed it.
func (s *Session) Followed(k fsm.ChunkKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.ahead, k)
}

// Disown orders the server to make replicas stale that are not members of their chunks any more;
// from then on they count as replicas without a record.
func (s *Session) Disown(keys []fsm.ChunkKey) {
	s.dropped(keys)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range keys {
		delete(s.ahead, k)
		s.leftover.Add(k)
	}
}
