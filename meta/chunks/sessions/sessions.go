// Package sessions is the leader's side of the connections to chunk servers. It has one session for
// each attached server, knows what the server reports of itself and which of its replicas are
// sound, and sends it commands.
//
// # A session
//
//  1. A chunk server attaches: it sends its number, its folder's generation, and a list of its
//     replicas.
//  2. The leader admits it, and tells it which replicas must change. From then on it is up.
//  3. The leader sends commands, and the server answers each with a result.
//  4. The session ends when its stream does, when the server is silent for InactiveAfter, or when
//     another session takes its place.
//
// Commands that change what a server holds (Prepare, BumpVersions, Demote, Remove, Promote) go
// through one queue for each session (queue.go). Each is answered before the next is sent, and
// those of a kind that wait together are merged into one. So they take effect in the order in which
// they were decided. Pull, ClearUnverified and CancelPull go beside the queue, as they would hold
// it up.
//
// A command that stops making progress ends the session, since the leader does not know whether
// the server has executed it. When the server attaches again, its list of replicas tells.
//
// # Invariants
//
//   - The leader relies on a server's replicas only while the server is up (R4lastgood). A replica
//     is unsound if the server's list in this session has said so and nothing has resolved that
//     since; otherwise it is sound.
//   - Of several processes with one server's number, only one has its place. The leader refuses the
//     others before it changes anything for them (R6folder, generation.go).
//   - A replica that was requested by Prepare is neither demoted nor removed until the same caller
//     has released it (Preparation). The check and the queueing are one step under Session.mu.
//
// # Goroutines and locks
//
// Each session has the handler's goroutine, which waits for the end, a reader, a writer, and one
// for the queue of commands.
//
// Registry.mu comes before Session.mu. pendingReplicas.mu and Paths.mu are taken alone. The state
// machine may be read under either of the first two. Nothing blocks under any of them.
package sessions

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

const (
	// HeartbeatEvery is how often a chunk server sends a heartbeat; InactiveAfter, how long it may be
	// silent before its session ends.
	HeartbeatEvery = time.Second
	InactiveAfter  = 5 * time.Second
	// silentMachine is how long it may be silent if everything else on its machine is.
	silentMachine = 2200 * time.Millisecond
	// queueTimeout is how long a command of the queue may make no progress.
	queueTimeout = 10 * time.Second
	// maxQueue bounds messages on their way to one server; more end the session.
	maxQueue = 4096
	// maxMerge is the most chunks of one command.
	maxMerge = 2048
	// maxPrepare is the most replicas that one command creates. Each is a file, and requests for new
	// replicas wait behind it.
	maxPrepare = 256
	// maxPending bounds the commands beside the queue that are not yet answered.
	maxPending = 4096
)

// State is what sessions read of the state machine.
type State interface {
	View(func(*fsm.View) error) error
}

// Term is a State that another leader may come to change.
type Term interface {
	State
	// Ended reports whether leadership was lost. It is true before View shows a successor's change.
	Ended() bool
}

// Registry holds the sessions of the servers attached.
type Registry struct {
	// Claims has the work that is about to take space on the servers.
	Claims balance.Claims
	// Paths has the servers that lease holders cannot reach.
	Paths Paths

	state           State
	log             *slog.Logger
	started         time.Time
	refuses         time.Duration // no server is admitted for so long after started
	pendingReplicas *pendingReplicas
	inventoryTurns  chan struct{}
	inherited       map[uint32]time.Duration // downtime under earlier leaders; never changed
	processes       map[uint32]uint64        // incarnations at the start of the term; never changed
	changed         func()                   // called when a server came, went, or has something to resolve
	hasSpared       atomic.Bool              // some session has had spared replicas

	mu       sync.Mutex
	sessions map[uint32]*Session
	left     map[uint32]time.Time // when a server was last up
	outages  map[uint32]outage
	holds    holdDowns
	cutOff   map[uint32]time.Time // since when no other host can connect to a server
	starting map[uint32]starting
	closed   bool

	maintenance    maintenance
	folders        map[uint32]*folder // of the sessions that got their servers' places last
	duplicates     map[uint32][]*Duplicate
	unknown        unknownServers
	admissionLocks admissionLocks
	leftOut        rules.Set
}

// NewRegistry returns an empty registry. It calls changed, without locks, whenever a server has
// come or gone; changed must not block.
func NewRegistry(state State, log *slog.Logger, changed func()) *Registry {
	r := &Registry{state: state, log: log, started: time.Now(), changed: changed, pendingReplicas: newPendingReplicas(),
		inventoryTurns: make(chan struct{}, inventoryTurns()),
		sessions:       map[uint32]*Session{}, left: map[uint32]time.Time{}, starting: map[uint32]starting{},
		holds:   holdDowns{map[uint32]*HoldDown{}, map[string]map[uint32]time.Time{}},
		folders: map[uint32]*folder{}, duplicates: map[uint32][]*Duplicate{}, outages: map[uint32]outage{}}
	r.Paths = Paths{registry: r, reports: map[string]pathReport{}}
	return r
}

// Deposed reports whether the leader's term has ended, which precedes Close. It takes no lock.
func (r *Registry) Deposed() bool {
	term, ok := r.state.(Term)
	return ok && term.Ended()
}

// Get returns a server's session if it is up, else nil.
func (r *Registry) Get(server uint32) *Session {
	r.mu.Lock()
	s := r.sessions[server]
	r.mu.Unlock()
	if s == nil || !s.Up() {
		return nil
	}
	return s
}

// Attached returns a server's session even if the server is not up (yet, or at the moment). The
// server executes what is sent to it once it is up; if the session ends before, the caller learns
// that. nil if there is no session.
func (r *Registry) Attached(server uint32) *Session {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sessions[server]
}

// Up returns the sessions of all servers that are up.
func (r *Registry) Up() (up []*Session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.sessions {
		if s.Up() {
			up = append(up, s)
		}
	}
	return up
}

// Sound tells whether a server is up and its replica of the chunk sound.
func (r *Registry) Sound(server uint32, k fsm.ChunkKey) bool {
	s := r.Get(server)
	return s != nil && s.Health(k) == Sound
}

// KnownBad reports whether a server is up, and its replica or shard is missing or corrupt.
func (r *Registry) KnownBad(server uint32, k fsm.ChunkKey) bool {
	s := r.Get(server)
	return s != nil && s.Health(k) >= Missing
}

// downInTerm is DownSince without the time under earlier leaders.
func (r *Registry) downInTerm(server uint32) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.sessions[server]; s != nil {
		if s.Up() {
			return time.Time{}
		}
		if lastSeen := s.lastContact(); s.admitted.Load() {
			return lastSeen
		}
	}
	if t, ok := r.left[server]; ok {
		return t
	}
	return r.started
}

const (
	// comeback is how long chunk servers may take to find the new leader after an election.
	comeback = 5 * time.Second
	// comeAgain is how long a chunk server may take to try again after the new leader has refused it.
	comeAgain = 3 * time.Second
)

// LeaveOut switches safety rules off, for tests.
func (r *Registry) LeaveOut(left rules.Set) { r.leftOut = left }

// Refuse keeps all chunk servers out for the time d after the registry was made. It must be called
// before any server attaches.
func (r *Registry) Refuse(d time.Duration) { r.refuses = d }

// attachBy returns when every running server has had the time to reach this leader.
func (r *Registry) attachBy() time.Time { return r.started.Add(max(comeback, r.refuses+comeAgain)) }

// MayComeBack tells whether a server that is down has not yet had the time to attach to this
// leader, or is still being admitted.
func (r *Registry) MayComeBack(server uint32) bool {
	return (time.Now().Before(r.attachBy()) || r.admitting(server)) && r.downInTerm(server).Equal(r.started)
}

// admitting reports whether a responsive server has followed the change of leader in time, but is
// not admitted yet. It continues to serve its clients meanwhile.
func (r *Registry) admitting(server uint32) bool {
	s := r.Attached(server)
	return s != nil && !s.admitted.Load() && s.created.Before(r.attachBy()) && time.Since(s.lastContact()) < InactiveAfter
}

// StateOf returns a server's state. offlineAfter is mds.wd.offline_tout.
func (r *Registry) StateOf(server uint32, offlineAfter time.Duration) metapb.Server_State {
	admitting := r.admitting(server) // first, because the admission may end at any time
	since := r.DownSince(server)
	switch {
	case since.IsZero():
		return metapb.Server_ACTIVE
	case r.DiskFailed(server):
		return metapb.Server_OFFLINE
	case admitting, r.excused(server, offlineAfter):
	case time.Since(since) > offlineAfter, r.Flapping(server, offlineAfter):
		return metapb.Server_OFFLINE
	}
	return metapb.Server_INACTIVE
}

// MachineSilent ends the sessions of a machine's chunk servers that have missed two heartbeats, as
// its other daemons are silent, too. So those who take over what it served need not wait for them.
func (r *Registry) MachineSilent(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.sessions {
		if hostOf(s.folder.register) == name && time.Since(s.lastContact()) >= silentMachine {
			s.End(errSilentMachine)
		}
	}
}

// Remove ends the session of a server that was taken out of the cluster.
func (r *Registry) Remove(server uint32) {
	if s := r.Attached(server); s != nil {
		s.End(fsm.ErrDropped)
	}
}

// enter makes s the session of its server, in place of an older one, or returns the reason why not.
// recorded is the committed generation of the folder that was admitted last.
func (r *Registry) enter(s *Session, recorded *fsmpb.Generation) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return ErrClosed
	}
	if err := r.mayTakePlace(s, recorded); err != nil {
		return err
	}
	if old := r.sessions[s.ID]; old != nil {
		if s.folder.register.Generation == nil && old.Incarnation > s.Incarnation {
			return ErrNewer
		}
		r.left[s.ID] = old.lastContact()
		r.noteDisconnect(old)
		old.End(ErrReplaced)
	}
	r.sessions[s.ID] = s
	return nil
}

// recordFolder notes that the session's folder is its server's, once that is committed.
func (r *Registry) recordFolder(s *Session) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return ErrClosed
	}
	r.folders[s.ID] = s.folder
	return nil
}

func (r *Registry) leave(s *Session) {
	r.mu.Lock()
	if r.sessions[s.ID] == s {
		delete(r.sessions, s.ID)
		r.noteDisconnect(s)
		if s.admitted.Load() {
			r.left[s.ID] = time.Now()
		}
	}
	r.mu.Unlock()
	r.changed()
}

// Close ends all sessions, and refuses new ones.
func (r *Registry) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	for _, s := range r.sessions {
		s.End(ErrClosed)
	}
}
