// Package leader holds what the leading metadata server does beyond the state machine: it decides
// what depends on time and on which servers are up, and proposes the changes that follow.
//
// The state machine cannot do so itself. It must come to the same result on every metadata server,
// and so must not look at a clock or at connections.
//
// # A request that changes something
//
//  1. A handler reads the state machine. It also uses what the leader has in memory: how long
//     leases last, which chunk servers are attached, which replicas are unverified.
//  2. It proposes a command, which carries the leader's term.
//  3. The state machine refuses the command if the term has changed, or if the state has changed in
//     a way that matters. Otherwise it applies the command on every metadata server.
//  4. The handler answers.
//
// # Where to look
//
//	leases.go             how long each lease may be live; ha_leases.go: those of nodes
//	namespace.go, files.go, chunks.go, cluster.go
//	                      answer clients
//	attach.go             serves chunk servers (package sessions)
//	takeover.go           lets recovery hold files as a client
//	copy_offers.go        lets front ends fill the copies of snapshots
//
//	package recovery      makes replicas whole, and rebuilds
//	package packing       has chunks erasure-coded and compressed
//	package scrub         has replicas verified and compared
//	package snapshots     takes snapshots
//	package merge         has the layers of deleted snapshots merged
//	package consolidate   has long chains of parents shortened
//	package schedule      takes the snapshots that are due
//	package jobs          assigns background work to front ends
//	package targets       serves the registry of iSCSI targets, on top of this package
//	package status        derives the cluster's status, conditions, metrics and trends
//	package disks         knows the health of disks
//	package history       keeps the last day's figures
//	package daemons       knows the cluster's processes, and probes their machines
//	package events        writes the cluster's log of events
//
// # Invariant
//
// A Leader belongs to one term: it lives from the moment when its server becomes leader until the
// server stops leading, and every decision holds in that term only. What is only in memory begins
// again with each Leader: every lease counts as just renewed (R1), and every chunk server as not
// attached.
//
// # Goroutines and locks
//
// The goroutines are those of gRPC's handlers, of sessions, recovery, scrub, snapshots, merge,
// consolidate and schedule, one that watches the cluster's health, and one each for events,
// history and jobs.
//
// The locks are leases.mu and one for each file that chunks are allocated for. No goroutine holds
// two of them. The state machine may be read under leases.mu.
package leader

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/meta/chunks/packing"
	"pstorage/meta/chunks/recovery"
	"pstorage/meta/chunks/scrub"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/loss"
	"pstorage/meta/internal/review"
	"pstorage/meta/internal/status"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/monitoring/budget"
	"pstorage/meta/monitoring/daemons"
	"pstorage/meta/monitoring/disks"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/monitoring/history"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
	"pstorage/meta/services/jobs"
	"pstorage/meta/services/tasks"
	"pstorage/meta/snapshots"
	"pstorage/meta/snapshots/consolidate"
	"pstorage/meta/snapshots/liveness"
	"pstorage/meta/snapshots/merge"
	"pstorage/meta/snapshots/schedule"
)

// Consensus is the Raft side.
type Consensus interface {
	View(func(*fsm.View) error) error
	// Propose commits a command in the Leader's term and returns the state machine's result.
	Propose(ctx context.Context, c *fsmpb.Command) (any, error)
	// Verify returns nil if this server has led, in the Leader's term, at some moment after the
	// call.
	Verify(ctx context.Context) error
	// Barrier returns nil when the state machine has applied every entry proposed before the call,
	// in the Leader's term.
	Barrier(ctx context.Context) error
	// Metadata returns the metadata servers of the cluster.
	Metadata() []*metapb.Mds
	// TakeOver returns the function by which recovery takes files over, or nil if there is none.
	TakeOver() TakeOver
	// EndedClient returns the client of an earlier front end in this process, or nil.
	EndedClient() *metapb.Client
	// FillCopy returns the function that fills copies of snapshots, or nil if there is none.
	FillCopy() FillCopy
	// Compactor returns what frees the dead blocks of deleted snapshots, or nil.
	Compactor() liveness.Compactor
	// Key returns the cluster's key, which accounts are sealed with; ErrNoKey if this server lacks
	// it.
	Key() ([]byte, error)
	// Verifying tells whether the state may miss changes that chunk servers know of: it was recovered
	// from one surviving metadata server. EndVerification notes that it misses nothing any more.
	Verifying() bool
	EndVerification() error
}

// Leader implements the cluster's services. Its methods may be called from any goroutine.
type Leader struct {
	metapb.UnimplementedMetaServer
	metapb.UnimplementedAttachmentsServer
	metapb.UnimplementedAutomationServer
	metapb.UnimplementedCapturesServer
	metapb.UnimplementedFilesServer
	metapb.UnimplementedChunkServersServer
	metapb.UnimplementedConsoleServer
	metapb.UnimplementedEventsServer
	metapb.UnimplementedHistoryServer
	metapb.UnimplementedLicensesServer
	mirrorpb.UnimplementedMirrorsServer

	consensus        Consensus
	log              *slog.Logger
	sessions         *sessions.Registry
	recovery         *recovery.Engine
	packing          *packing.Engine
	scrub            *scrub.Engine
	scrubs           *scrub.Runs
	losses           *loss.Tracker
	snapshots        *snapshots.Engine
	merge            *merge.Engine
	consolidate      *consolidate.Engine
	copyOffers       *CopyOffers
	schedule         *schedule.Engine
	jobs             *jobs.Dispatcher
	leases           *leases
	opens            *openFiles
	sharing          sharing
	hosts            runningHosts
	disks            disks.Registry
	monitor          *status.Monitor
	events           *events.Log
	daemons          *daemons.Registry
	excuses          excuses
	quotaRefusals    quotaRefusals
	limits           budget.Limits
	tenantRefusals   tenantRefusals
	tenantDiscards   tenantDiscards
	history          *history.Recorder
	writeCaches      writeCaches
	partlyReconciled partlyReconciled
	allocating       chunkLocks
	cloning          cloneQueues
	licensed         licensedData
	verified         chan struct{} // closed when the metadata are verified (verify_metadata.go)
	end              context.CancelFunc
	alive            context.Context

	evictions evictions
	dropGuard dropGuard
}

// New starts a leader; Close ends it.
func New(c Consensus, log *slog.Logger) *Leader {
	l := &Leader{consensus: c, log: log, verified: make(chan struct{}), leases: newLeases()}
	l.opens = newOpenFiles(lastNode(c))
	l.leases.forgetful = l.LeftOut().Has(rules.R1leader)
	l.leases.nodes.forgetful = l.LeftOut().Has(rules.R16begin)
	l.leases.nodes.first = firstNodeDeadline(c, l.leases.since)
	l.BindClients()
	l.history = history.New(l, log)
	l.alive, l.end = context.WithCancel(context.Background())
	l.sessions = sessions.NewRegistry(c, log, l.sessionsChanged)
	l.sessions.LeaveOut(l.LeftOut())
	if !c.Verifying() { // recovered metadata may have missed a server's return
		_ = c.View(l.sessions.InheritDowntimes) // if that fails, this leader is ending
	}
	l.beginMonitor()
	l.beginEvents()
	if c.Verifying() {
		l.sessions.Refuse(LeaseTime)
	} else {
		close(l.verified)
	}
	l.recovery = recovery.New(l, l.sessions, log)
	l.Watch(l.recovery.Conditions)
	l.packing = packing.New(packHost{l}, l.recovery, l.sessions, log)
	l.Watch(l.packing.Conditions)
	l.scrub = scrub.New(l, l.sessions, log, l.recovery.Kick)
	l.snapshots = snapshots.New(l.alive, l, log)
	l.scrubs = scrub.NewRuns(l, l.snapshots, l.sessions, log, l.recovery.Kick)
	l.Watch(scrub.Conditions)
	l.losses = loss.New(l, l.sessions)
	l.Watch(l.losses.Conditions)
	l.merge = merge.New(l, l.sessions, log)
	l.consolidate = consolidate.New(consolidator{l}, log)
	l.Watch(l.consolidate.Conditions)
	l.Watch(l.merge.Conditions)
	l.schedule = schedule.New(l, log)
	l.jobs = jobs.New(l.View)
	l.Watch(l.jobs.Conditions)
	tasks.Register(l.jobs)
	l.copyOffers = newCopyOffers(l)
	l.watchMirrors()
	go review.OnceAccepted(l.alive, l, l.merge.Run)
	go review.OnceAccepted(l.alive, l, l.consolidate.Run)
	go l.onceVerified(l.schedule.Run)
	go l.jobs.Run(l.alive)
	go l.monitor.Run(l.alive, l.events.Observe)
	go l.events.Run(l.alive)
	go l.history.Run(l.alive)
	go l.noteChanges(l.alive)
	go l.recordWriteCaches(l.alive)
	go l.recovery.Run(l.alive)
	go l.onceVerified(l.packing.Run)
	go l.onceVerified(l.scrub.Run)
	go l.onceVerified(l.scrubs.Run)
	go l.onceVerified(l.losses.Run)
	return l
}

// Close ends all sessions and waits for recovery to stop.
func (l *Leader) Close() {
	l.end()
	l.sessions.Close()
	<-l.recovery.Done()
	<-l.packing.Done()
	<-l.scrub.Done()
	<-l.scrubs.Done()
	<-l.losses.Done()
	<-l.merge.Done()
	<-l.consolidate.Done()
	<-l.schedule.Done()
	l.snapshots.Wait()
}

// rescan has all chunks and shards searched, because locations or attributes have changed.
func (l *Leader) rescan() {
	l.recovery.Rescan()
	l.packing.Rescan()
}

// sessionsChanged is called when a server has attached or disconnected.
func (l *Leader) sessionsChanged() {
	l.recovery.SessionsChanged()
	l.packing.SessionsChanged()
}

// View reads the state machine.
func (l *Leader) View(read func(*fsm.View) error) error { return l.consensus.View(read) }

// Verify tells whether this server still leads.
func (l *Leader) Verify(ctx context.Context) error { return l.consensus.Verify(ctx) }

// Propose commits a command in this leader's term.
func (l *Leader) Propose(ctx context.Context, c *fsmpb.Command) (any, error) {
	result, err := l.consensus.Propose(ctx, c)
	if errors.Is(err, context.Canceled) && l.alive.Err() != nil { // so that a client who waits for it asks the next leader
		return nil, fmt.Errorf("%w: %w", ErrDeposed, err)
	}
	l.quotaRefusals.note(err)
	return result, err
}

// Key returns the cluster's key.
func (l *Leader) Key() ([]byte, error) { return l.consensus.Key() }

// Jobs returns the dispatcher of background jobs.
func (l *Leader) Jobs() *jobs.Dispatcher { return l.jobs }

// Done is closed when this leader ends.
func (l *Leader) Done() <-chan struct{} { return l.alive.Done() }

// VerifyReplica orders a server to verify a replica that failed as the source of a rebuild.
func (l *Leader) VerifyReplica(server uint32, k fsm.ChunkKey) { l.scrub.Ask(server, []fsm.ChunkKey{k}) }

// Scrubs returns the service for scrubs and diverged blocks.
func (l *Leader) Scrubs() scrub.Service {
	return scrub.Service{Runs: l.scrubs, Losses: l.losses, Continue: l.recovery.ContinueWithoutAbsent, Outdated: l.recovery, Status: Status}
}

// Compared implements recovery.Leader.
func (l *Leader) Compared(v *fsm.View, k fsm.ChunkKey) bool { return l.scrubs.Guard().Compared(v, k) }

// LeftOut returns the safety rules that a test of the whole system switches off.
func (l *Leader) LeftOut() rules.Set {
	if c, ok := l.consensus.(interface{ LeftOut() rules.Set }); ok {
		return c.LeftOut()
	}
	return 0
}

// Settings returns the cluster's parameters.
func (l *Leader) Settings() (s config.Settings) {
	if err := l.View(func(v *fsm.View) error { s = licensedSettings(v); return nil }); err != nil {
		return config.Parse(nil)
	}
	return s
}

// Alter proposes changes to the members of chunks, and returns an outcome for each.
func (l *Leader) Alter(ctx context.Context, files []*fsmpb.FileChanges) ([]fsm.Outcome, error) {
	r, err := propose[*fsm.Altered](ctx, l, &fsmpb.Command{Command: &fsmpb.Command_Alter{Alter: &fsmpb.Alter{Files: files}}})
	if err != nil {
		return nil, err
	}
	l.reportLosses(files, r.Outcomes)
	return r.Outcomes, nil
}

// Merged forgets a layer once every replica has merged it into the next one.
func (l *Leader) Merged(ctx context.Context, file uint64, layer uint32) error {
	_, err := l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_Merged{Merged: &fsmpb.Merged{File: file, Layer: layer}}})
	return err
}

// Forget notes that a server has removed replicas that were no members.
func (l *Leader) Forget(ctx context.Context, server uint32, keys []fsm.ChunkKey) error {
	c := &fsmpb.Forget{Server: server}
	for _, k := range keys {
		c.Chunks = append(c.Chunks, &fsmpb.ForgetChunk{File: k.File, Index: k.Index})
	}
	_, err := l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_Forget{Forget: c}})
	return err
}

// Swept notes that a server has removed its replicas of deleted files.
func (l *Leader) Swept(ctx context.Context, server uint32, blocks []fsm.Block) error {
	c := &fsmpb.Swept{Server: server}
	for _, b := range blocks {
		swept := &fsmpb.SweptBlock{File: b.File, Block: b.Number}
		if packpb.IsShard(b.File) {
			swept.Bits = b.Bits[:]
		}
		c.Blocks = append(c.Blocks, swept)
	}
	_, err := l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_Swept{Swept: c}})
	return err
}

// DropServer takes a released server out of the cluster when no chunk needs it any more.
func (l *Leader) DropServer(ctx context.Context, server uint32) error {
	return l.dropServer(ctx, server, false)
}

func propose[T any](ctx context.Context, l *Leader, c *fsmpb.Command) (out T, err error) {
	r, err := l.Propose(ctx, c)
	if err != nil {
		return out, err
	}
	return r.(T), nil
}

var _ prometheus.Collector = (*Leader)(nil)
