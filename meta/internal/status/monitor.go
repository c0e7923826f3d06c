package status

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/chunks/recovery"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/review"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/monitoring/health"
)

// healthInterval is how often the leader checks the cluster's health without being asked: so it
// knows since when a condition holds, and events say so.
const healthInterval = time.Second

// Leader is what a Monitor observes besides the servers.
type Leader interface {
	View(func(*fsm.View) error) error
	// Report adds an event to the cluster's log.
	Report(events.Event)
	// Verifying reports whether the metadata may lack changes that chunk servers know of.
	Verifying() bool
	// LeaseOver reports whether no client that serves users may still rely on a file's lease.
	LeaseOver(file uint64, n *fsmpb.Node) bool
	// Lapsed reports whether such a client has let its lease expire, and when it last renewed it.
	Lapsed(file uint64, n *fsmpb.Node) (renewed time.Time, lapsed bool)
	// Contacted reports whether the holder of a file has been in contact with this leader.
	Contacted(file uint64, n *fsmpb.Node) bool
	// Recovery returns the engine that rebuilds replicas.
	Recovery() Recovery
	// Limits adds the conditions of the directories that have reached a quota or a tenant limit.
	Limits(v *fsm.View, add func(health.Condition))
}

// Recovery is the engine that rebuilds replicas.
type Recovery interface {
	Progress() recovery.Progress
	// Searching reports whether it is looking for chunks with too many or too few replicas.
	Searching() bool
	// Unproven reports whether a crashed chunk of a file waits for a good copy of a block.
	Unproven(file uint64) bool
	// Setback reports whether the rebuilds of a chunk of a file keep failing.
	Setback(v *fsm.View, file uint64) (recovery.Setback, bool)
	// BriefWait reports whether crashed chunks of a file wait only briefly for servers that are down.
	BriefWait(v *fsm.View, file uint64) (time.Duration, bool)
}

// Monitor keeps the status of a cluster during one leader's term. Its methods may be called from
// any goroutine.
type Monitor struct {
	Checks
	Space   Space
	Clients Clients

	leader       Leader
	health       *health.Board
	surveyor     surveyor
	rebuildSpace rebuildSpace
	volumeHealth volumeHealth
	tiers        tierSurvey
}

// NewMonitor returns a monitor that watches no source of conditions yet.
func NewMonitor(leader Leader, checks Checks, causes Explainer) *Monitor {
	m := &Monitor{Checks: checks, Space: Space{checks.Sessions}, leader: leader, health: health.NewBoard()}
	m.surveyor = surveyor{leader: leader, sessions: checks.Sessions, waiting: &m.Clients.waiting}
	causes.surveyor = &m.surveyor
	m.health.Explain(causes.Explain)
	m.health.Recall(events.Recaller())
	return m
}

// Watch adds a source to the cluster's health.
func (m *Monitor) Watch(s health.Source) { m.health.Watch(s) }

// Volumes reports the volumes on which requests wait, or which lack replicas.
func (m *Monitor) Volumes(v *fsm.View, add func(health.Condition)) { m.surveyor.volumes(v, add) }

// Degradations returns, by file, the chunks that lack replicas now. The caller must not change it.
func (m *Monitor) Degradations(v *fsm.View) map[uint64]Degradation {
	return m.surveyor.chunkSurvey(v).degraded
}

// RebuildSpace warns if the loss of a failure domain could not be rebuilt.
func (m *Monitor) RebuildSpace(v *fsm.View, add func(health.Condition)) {
	m.rebuildSpace.conditions(v, add)
}

// refreshGrace is how long expired conditions are still used during their refresh.
const refreshGrace = 200 * time.Millisecond

// volumeHealth caches the conditions of each volume: every lookup of a file asks for them.
type volumeHealth struct {
	refresh sync.Mutex
	last    atomic.Pointer[volumeConditions]
}

// volumeConditions is not changed once it is published.
type volumeConditions struct {
	of      map[string]health.List
	unknown health.List // why no volume is known to be healthy, if that is so
	until   time.Time
	review  uint64           // the ID of the pending review
	losses  fsm.LossRevision // so that the conditions agree with the count of lost blocks
}

// isCurrent reports whether the conditions apply to a view, if they may be overdue by some time.
func (c *volumeConditions) isCurrent(v *fsm.View, overdue time.Duration) bool {
	return c != nil && time.Since(c.until) < overdue && c.losses == v.LostChunks().Revision() && c.review == fsm.ReviewOf(v).ID()
}

// get refreshes conditions that have expired. That takes tens of milliseconds in a large cluster,
// so other lookups wait for it only if the last result is too old.
func (h *volumeHealth) get(v *fsm.View, board *health.Board) *volumeConditions {
	if !h.refresh.TryLock() {
		if c := h.last.Load(); c.isCurrent(v, refreshGrace) {
			return c
		}
		h.refresh.Lock()
	}
	defer h.refresh.Unlock()
	if c := h.last.Load(); c.isCurrent(v, 0) {
		return c
	}
	start, all := time.Now(), board.Look(v)
	c := &volumeConditions{of: all.Of(health.Volume), unknown: unknownToAll(all), review: fsm.ReviewOf(v).ID(), losses: v.LostChunks().Revision()}
	lifetime := time.Since(start) * surveyShare
	elected := slices.ContainsFunc(all, func(c health.Condition) bool { return c.Code == catalog.LeaderChanged })
	if c.unknown == nil && !elected { // otherwise a volume would stay unknown after the cluster is healthy
		lifetime = max(lifetime, surveyInterval)
	}
	c.until = time.Now().Add(lifetime)
	h.last.Store(c)
	return c
}

// Conditions returns the conditions that hold for a volume, the most severe first.
func (m *Monitor) Conditions(v *fsm.View, path string) health.List {
	c := m.volumeHealth.get(v, m.health)
	own := review.Complete(v, path, c.of[strings.TrimPrefix(path, "/")])
	if own.Worst() > health.Warning {
		return own
	}
	return slices.Concat(c.unknown, own).WithDoubts()
}

// unknownToAll returns a condition that leaves the health of every volume unknown, or nil.
func unknownToAll(all health.List) health.List {
	for _, c := range all {
		if c.Kind != health.Volume && (c.Severity == health.Unknown || c.Doubt || c.Code == catalog.MetadataRecovered) {
			c.Severity = health.Unknown
			return health.List{c}
		}
	}
	return nil
}

// Run checks the health at intervals, and passes each result to observe. The intervals grow
// with the time that a check takes, as it does with very many volumes.
func (m *Monitor) Run(ctx context.Context, observe func(health.List, events.Servers)) {
	var seen Trends
	_ = m.leader.View(seen.Recall) // if that fails, this leader is ending
	_ = m.leader.View(m.rebuildSpace.recall)
	t := time.NewTimer(healthInterval)
	defer t.Stop()
	var before time.Duration // that the last check took
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		var now health.List
		var servers events.Servers
		start := time.Now()
		err := m.leader.View(func(v *fsm.View) error {
			all := m.Servers(v)
			m.measureRebuildSpace(v)
			now, servers = m.health.Look(v), CountStates(all)
			m.followTrends(&seen, v, all)
			return nil
		})
		took := time.Since(start)
		t.Reset(max(healthInterval, min(before, took)*surveyShare)) // a single hiccup delays no event
		before = took
		if err != nil { // this server does not lead any more
			continue
		}
		m.surveyor.degradedChunks.forget() // so that the next request for the status counts again
		observe(slices.DeleteFunc(now, func(c health.Condition) bool { return c.Doubt }), servers)
	}
}

// followTrends reports how the cluster has changed since the last call.
func (m *Monitor) followTrends(t *Trends, v *fsm.View, servers []*metapb.Server) {
	t.Fill(servers, m.leader.Report)
	_, _, n := v.Totals()
	n, _ = m.surveyor.faring(v, n)
	t.Replication(m.leader.Recovery().Progress(), n.Degraded, m.leader.Report)
}
