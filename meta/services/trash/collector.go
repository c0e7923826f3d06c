// Package trash lists the trash and empties it. The state machine fills it (meta/fsm/trash.go).
//
// # DESIGN
//
// Invariant: the collector purges an entry only if its retention time has really passed, if the
// space is needed, or if the trash has too many small files.
//
// Space is needed if a server or the license is full, will be within seconds at the present rate of
// writes, or keeps background work paused. A cluster that is merely well filled keeps its trash.
//
// Entries expire by the request clock, which never runs faster than real time, whatever the
// servers' dates are. It stands still while the cluster is down.
//
// Space is freed in rounds. A round purges entries that have replicas on servers that are low on
// space (see evictionOrder), until the most that they can hold covers the shortage. The next round
// begins when that space has been freed and reported, so no round makes up for another's delay.
//
// One goroutine runs the collector. Others only read its latest measurement of growth.
package trash

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/balance"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/events"
)

const (
	// interval is how often the collector checks the free space, and scanInterval all entries.
	interval     = 250 * time.Millisecond
	scanInterval = time.Second
	// clockInterval is the most retention time that a change of leader adds.
	clockInterval = time.Minute
	// maxSmallFiles and maxSmallBytes limit the small files, which are stored in the metadata.
	maxSmallFiles = 10_000
	maxSmallBytes = fsm.MaxContents / 8
)

// Leader is what the collector needs of the leader.
type Leader interface {
	View(func(*fsm.View) error) error
	Verifying() bool
	Fleet(*fsm.View) balance.Fleet
	// Purge deletes up to fsm.MaxPurge entries, and returns the paths of those that still existed.
	Purge(ctx context.Context, ids []uint64) ([]string, error)
	Report(events.Event)
}

// Clock is the request clock.
type Clock interface {
	Now() time.Duration
	// Store commits the time, so that the next leader continues from it.
	Store(context.Context)
}

// Collector empties the trash during one term of a leader.
type Collector struct {
	leader  Leader
	clock   Clock
	log     *slog.Logger
	round   round
	meter   meter
	scanned time.Duration // when all entries were last checked
}

// NewCollector returns a collector that does nothing before Run.
func NewCollector(l Leader, c Clock, log *slog.Logger) *Collector {
	return &Collector{leader: l, clock: c, log: log, round: round{began: c.Now(), busy: c.Now()}}
}

// Run collects until the context ends.
func (c *Collector) Run(ctx context.Context) {
	retry.Every(ctx.Done(), interval, nil, func() { c.collect(ctx) })
}

func (c *Collector) collect(ctx context.Context) {
	var expired, surplus, evicted []uint64
	now, stored := c.clock.Now(), c.clock.Now()
	err := c.leader.View(func(v *fsm.View) error {
		if c.meter.isDue(now) { // even for an empty trash, whose first entry is judged by it
			c.meter.sample(v, c.leader.Fleet(v), now)
		}
		if entries, _ := v.TrashTotals(); entries == 0 || c.leader.Verifying() || fsm.ReviewOf(v).Pending() {
			return nil
		}
		stored = v.RequestLog().Newest
		if now-c.scanned >= scanInterval {
			c.scanned = now
			expired, surplus = due(v, now)
		}
		if len(expired) > 0 { // their space may suffice
			c.round.busy = now
		}
		evicted = c.round.next(v, c.shortage(v), now)
		return nil
	})
	if err != nil {
		return // the term is ending
	}
	c.purge(ctx, expired, "trash-expired", "{was|were} purged from the trash after the retention time")
	c.purge(ctx, surplus, "trash-evicted", "{was|were} purged from the trash early, because it has too many small files")
	c.purge(ctx, evicted, "trash-evicted", "{was|were} purged from the trash early, because the cluster is low on space")
	if now-stored >= clockInterval {
		c.clock.Store(ctx)
	}
}

func (c *Collector) shortage(v *fsm.View) shortage {
	return shortageOf(v, c.leader.Fleet(v), c.meter.recent())
}

// NeedsSpaceOf reports whether entries are now purged for space that a volume uses. In the trash,
// it would be purged unless older entries suffice. It may be called from any goroutine.
func (c *Collector) NeedsSpaceOf(v *fsm.View, file uint64) bool {
	s := c.shortage(v)
	return !s.covered() && slices.ContainsFunc(v.FilesFreedWith(file), func(f uint64) bool { return s.deduct(v, f) })
}

// due returns the entries that have expired, and the small files beyond the limits.
func due(v *fsm.View, now time.Duration) (expired, surplus []uint64) {
	var small []entry
	var bytes uint64
	v.EachTrashed(0, func(file uint64, n *fsmpb.Node) bool {
		switch {
		case now >= fsm.TrashDeadline(n.Trash) && v.IsPurgeable(file, n):
			expired = append(expired, n.Trash.Id)
		case n.Small != 0:
			small, bytes = append(small, entry{file, n}), bytes+n.Trash.Allocated
		}
		return true
	})
	count := len(small)
	exceeded := func() bool { return count > maxSmallFiles || bytes > maxSmallBytes }
	if !exceeded() {
		return expired, nil
	}
	return expired, newEvictionOrder(v, small, bytes > maxSmallBytes).takeWhile(exceeded, func(e entry) bool {
		count, bytes = count-1, bytes-e.node.Trash.Allocated
		return true
	})
}

func (c *Collector) purge(ctx context.Context, ids []uint64, code, what string) {
	for some := range slices.Chunk(ids, fsm.MaxPurge) {
		paths, err := c.leader.Purge(ctx, some)
		if err != nil {
			c.log.Warn("cannot purge the trash", "error", err)
			return
		}
		for _, path := range paths { // separately, because a tenant sees only events about its own volumes
			c.leader.Report(events.Event{Code: code, Objects: []string{path[1:]}, What: what})
		}
	}
}
