package metatest

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// Replica is a server's replica of a chunk.
type Replica struct {
	Version uint64
	State   uint32 // sessions.State...
	Cause   uint32 // sessions.Cause...
	Epoch   uint64
	Damaged bool
	Lost    bool // all its blocks are lost
	Unused  bool // nothing was written to it
	Layer   uint32

	LossRecorded bool // flushes may pass it although it is unverified
}

// run is one process of a server.
type run struct {
	cancel  context.CancelFunc
	stopped chan struct{}
}

// Server is a chunk server in memory. Its replicas survive Stop and Crash.
type Server struct {
	ID   uint32
	Host string
	c    *Cluster

	// Torn says that each clearing has to keep a block without proof.
	Torn atomic.Bool

	mu          sync.Mutex
	hook        func(*metapb.Command) error
	replicas    map[fsm.ChunkKey]Replica
	diskErrors  uint64
	activity    *metapb.Activity
	starved     []*metapb.ChunkAt
	free        uint64 // without the space of its replicas
	disk        uint64
	refused     string
	incarnation uint64
	silent      uint64 // processes up to this incarnation send nothing
	quiet       bool   // it sends nothing by itself
	generation  *metapb.Generation
	runs        []run
	out         chan *metapb.FromServer
	commands    []*metapb.Command // executed so far
}

// Add makes a chunk server on the host and starts it.
func (c *Cluster) Add(host string) *Server { return c.AddAt(host, "", 0) }

// AddAt makes one with a location and a tier.
func (c *Cluster) AddAt(host, location string, tier uint32) *Server {
	c.T.Helper()
	r, err := c.Leader().CreateServer(context.Background(), &metapb.CreateServerRequest{Host: host, Location: location, Tier: tier})
	if err != nil {
		c.T.Fatal(err)
	}
	return c.AddUnknown(r.Id, host)
}

// AddUnknown starts a chunk server without creating its record.
func (c *Cluster) AddUnknown(id uint32, host string) *Server {
	s := &Server{ID: id, Host: host, c: c, replicas: map[fsm.ChunkKey]Replica{}, free: 1 << 40}
	c.servers[s.ID] = s
	s.Start()
	return s
}

// Start runs the server until Stop. It attaches, and attaches again when it has to. A process that
// hangs goes on hanging beside the new one.
func (s *Server) Start() {
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan struct{})
	s.mu.Lock()
	s.incarnation++
	s.runs = append(s.runs, run{cancel, stopped})
	p := &process{s, s.incarnation}
	s.mu.Unlock()
	go func() {
		defer close(stopped)
		for ctx.Err() == nil {
			if l := s.c.Leader(); l != nil {
				p.attach(ctx, l.Attach)
			}
			retry.Wait(ctx.Done(), 100*time.Millisecond)
		}
	}()
}

// Stop ends the server cleanly.
func (s *Server) Stop() {
	s.mu.Lock()
	runs := s.runs
	s.runs = nil
	s.mu.Unlock()
	for _, r := range runs {
		r.cancel()
		<-r.stopped
	}
}

// Crash ends the server, and makes replicas unverified, as if its process
// (sessions.CauseProcessDied) or its machine had died.
func (s *Server) Crash(cause uint32, chunks ...fsm.ChunkKey) {
	s.Stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range chunks {
		r := s.replicas[k]
		r.Cause, r.LossRecorded = max(r.Cause, cause), false
		s.replicas[k] = r
	}
}

// Hook makes the server call a function before it executes a command; an error of the function is
// the command's result.
func (s *Server) Hook(hook func(*metapb.Command) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hook = hook
}

// Held counts the server's replicas.
func (s *Server) Held() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.replicas)
}

// Refused returns the reason why the leader refused the server last time, empty if it did not.
func (s *Server) Refused() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.refused
}

// Hang makes the server send nothing any more, while its streams stay open.
func (s *Server) Hang() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.silent = s.incarnation
}

// Quiet makes the server send nothing by itself, or ends that. It still executes commands.
func (s *Server) Quiet(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.quiet = on
}

// Set sets the generation that the server reports when it attaches, from the next time on.
func (s *Server) Set(g *metapb.Generation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.generation = g
}

// ReplicaBytes is the space of a replica on a server's disk.
const ReplicaBytes = 64 << 20

// SetFree sets the free space for the next heartbeats, before the space of the replicas is
// subtracted.
func (s *Server) SetFree(bytes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = bytes
}

// SetStarved sets the chunks in which the next heartbeats report writes refused for lack of space.
func (s *Server) SetStarved(chunks ...fsm.ChunkKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.starved = nil
	for _, k := range chunks {
		s.starved = append(s.starved, &metapb.ChunkAt{File: k.File, Index: k.Index})
	}
}

// SetActivity sets the load for the next heartbeats.
func (s *Server) SetActivity(a *metapb.Activity) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.activity = a
}

// SetDiskErrors sets the number of disk errors for the next heartbeats.
func (s *Server) SetDiskErrors(n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.diskErrors = n
}

// SetDisk sets the number of the file system that the server reports.
func (s *Server) SetDisk(number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disk = number
}

// Lose deletes a replica without telling the server or the leader.
func (s *Server) Lose(k fsm.ChunkKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.replicas, k)
}

// Put makes a replica without telling the server or the leader.
func (s *Server) Put(k fsm.ChunkKey, r Replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replicas[k] = r
}

// Replica returns the server's replica of a chunk; the zero value: none.
func (s *Server) Replica(k fsm.ChunkKey) Replica {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.replicas[k]
}

// Commands counts the executed commands that match.
func (s *Server) Commands(match func(*metapb.Command) bool) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.commands {
		if match(c) {
			n++
		}
	}
	return n
}

// Report reports replicas as bad.
func (s *Server) Report(t *metapb.BadReplicas) {
	s.tell(&metapb.FromServer{Message: &metapb.FromServer_BadReplicas{BadReplicas: t}})
}

// Pulled reports that a pull has all data, and only syncs them from now on.
func (s *Server) Pulled(c *metapb.Command) {
	s.tell(&metapb.FromServer{Message: &metapb.FromServer_Progress{Progress: &metapb.Progress{Id: c.Id, Pulled: true}}})
}

func (s *Server) tell(m *metapb.FromServer) {
	s.mu.Lock()
	out := s.out
	s.mu.Unlock()
	out <- m
}

func (s *Server) inventory() (pages []*metapb.InventoryPage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []*metapb.Replica
	for k, r := range s.replicas {
		if r.State == sessions.StateSyncing {
			r.State = sessions.StateStale // a rebuild does not survive a restart
			s.replicas[k] = r
		}
		all = append(all, &metapb.Replica{File: k.File, Index: k.Index, Version: r.Version, State: r.State,
			UnverifiedCause: r.Cause, Damaged: r.Damaged, Unused: r.Unused, Blocks: 64 << 20 / 4096, Epoch: r.Epoch, Layer: r.Layer})
	}
	for page := range slices.Chunk(all, s.c.PageSize) {
		pages = append(pages, &metapb.InventoryPage{Replicas: page})
	}
	return append(pages, &metapb.InventoryPage{Last: true})
}

func keyOf(c interface {
	GetFile() uint64
	GetIndex() uint32
}) fsm.ChunkKey {
	return fsm.ChunkKey{File: c.GetFile(), Index: c.GetIndex()}
}

func (s *Server) bump(k fsm.ChunkKey, version uint64) {
	if r, ok := s.replicas[k]; ok {
		r.Version = max(r.Version, version)
		s.replicas[k] = r
	}
}

func (s *Server) setState(k fsm.ChunkKey, state uint32) {
	if r, ok := s.replicas[k]; ok {
		r.State = state
		s.replicas[k] = r
	}
}
