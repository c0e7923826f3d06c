// Package events keeps the cluster's log of events: what has happened, and which conditions began
// and ended when. The leading metadata server writes it, and all metadata servers have it
// (meta/fsm/events.go).
//
// # To report something
//
// What holds for a while is a condition of package health, and nothing else has to be done: its
// begin and its end are events by themselves, and stat shows it meanwhile. What has happened at one
// moment is reported by whoever notices it in the leader:
//
//	l.Report(events.Event{Code: "ha-resource-moved", Objects: []string{name}, What: "moves to node b"})
//
// A condition has a row in package catalog. Any other event has one in table.go, and one in
// docs/reference/events.md.
//
// # DESIGN
//
//  1. Report puts an event into a queue in memory, and never waits. Observe says which conditions
//     hold.
//  2. Each second, Run compares the conditions with those that the log says stand, and commits one
//     entry with all that is new. If there is nothing new, it commits none.
//  3. An event that repeats within an hour takes the place of the one before, with a higher count.
//     It is written the later the more often it has repeated, so that something which flaps costs
//     12 entries an hour.
//  4. Delivery sends the log on to the receivers that an administrator has set up (deliver.go).
//
// A new leader finds in the log what the one before has said, and repeats nothing. In its first
// seconds it cannot tell yet how the cluster is, so it says nothing of conditions then.
//
// # Invariant
//
// Whatever stands in the log as standing is a condition that holds, or has ended no longer ago than
// the log needs to say so.
//
// # Goroutines and locks
//
// Log.Run is one goroutine. Log.mu guards the queue and the conditions; nothing blocks under it.
// Log.writing is held while an entry is made and committed, and comes before Log.mu.
//
// Delivery.Run is another one, and has one more for each receiver that something is being sent to.
// Nothing blocks under Delivery.mu.
package events

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// Severity is how grave an event is.
type Severity = metapb.Event_Severity

// Severities, ascending.
const (
	Info    = metapb.Event_INFO    // nothing to do
	Warning = metapb.Event_WARNING // an administrator should look
	Error   = metapb.Event_ERROR   // an administrator has to act
)

// ParseSeverity reads the name of a severity, or its short form in tables.
func ParseSeverity(text string) (Severity, error) {
	switch strings.ToLower(text) {
	case "info", "inf":
		return Info, nil
	case "warning", "warn", "wrn":
		return Warning, nil
	case "error", "err":
		return Error, nil
	}
	return Info, fmt.Errorf("%q: must be info, warning or error", text)
}

const (
	// writeInterval is how often the log is written, if there is anything new.
	writeInterval = time.Second
	// maxQueued bounds the events that wait to be written.
	maxQueued = 1000
	// uncertain is how long a new leader says nothing of conditions that end: clients and chunk
	// servers have to report first.
	uncertain = 15 * time.Second
)

// Event is something that has happened.
type Event struct {
	Code     string   // its row in Kinds
	Severity Severity // if it is graver than the row says
	Objects  []string // names or numbers, as commands accept them; none: the whole cluster
	What     string   // read after the objects: "chunk server 1025: WHAT"; the same text for what repeats
	Tenant   string   // the directory of the confined API token that caused it, if any
}

// State is what the log needs of the leader.
type State interface {
	View(func(*fsm.View) error) error
	Propose(context.Context, *fsmpb.Command) (any, error)
}

// Log writes the cluster's events during one leader's term.
type Log struct {
	state    State
	log      *slog.Logger
	began    time.Time
	observed chan struct{} // holds one: Observe was called

	writing chan struct{} // held during a commit; not a mutex, so that a waiter can give up
	// followed has when each present condition was last part of another's event. Guarded by writing.
	followed map[health.Identity]time.Time

	mu      sync.Mutex
	queue   []happened
	tenants tenantBudgets
	lost    int // events that were not queued, as there were too many
	holding health.List
	servers Servers
	looked  bool // Observe was called
}

// happened is an event that waits to be written.
type happened struct {
	Event
	at, first time.Time
	count     uint64
}

// New returns the log of a leader whose term begins now.
func New(state State, log *slog.Logger) *Log {
	return &Log{state: state, log: log, began: time.Now(), writing: make(chan struct{}, 1), observed: make(chan struct{}, 1)}
}

// Report has an event written within a second or so. It never blocks.
func (l *Log) Report(e Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if e.Tenant == "" && l.exceedsBound(e) || e.Tenant != "" && !l.tenants.spend(e.Tenant, now) {
		e = Event{Code: e.Code, What: tooMany, Tenant: e.Tenant}
	}
	l.enqueue(happened{e, now, now, 1})
}

// exceedsBound reports whether the queue alone has an hour's worth of other events of the kind. A
// burst of them must not displace events of other kinds. l.mu is held.
func (l *Log) exceedsBound(e Event) bool {
	bound, others := KindOf(e.Code).Hourly, 0
	for _, h := range l.queue {
		if h.Code == e.Code && h.Tenant == "" && (h.What != e.What || !slices.Equal(h.Objects, e.Objects)) {
			others++
		}
	}
	return bound > 0 && others > bound
}

// enqueue adds an event, unless too many wait. l.mu is held.
func (l *Log) enqueue(h happened) {
	if l.queue = merge(l.queue, h); len(l.queue) > maxQueued {
		l.queue = l.queue[:maxQueued]
		l.lost++
	}
}

// merge adds an event to a list, or counts it if the same one is there already.
func merge(list []happened, h happened) []happened {
	for i := range list {
		q := &list[i]
		if q.Code == h.Code && q.What == h.What && q.Tenant == h.Tenant && q.Severity == h.Severity && slices.Equal(q.Objects, h.Objects) {
			q.count += h.count
			q.first, q.at = earlier(q.first, h.first), later(q.at, h.at)
			return list
		}
	}
	return append(list, h)
}

// Servers counts the cluster's chunk servers by their states.
type Servers struct{ Active, Inactive, Offline int }

// Observe tells which conditions hold now. It has to be called regularly.
func (l *Log) Observe(now health.List, servers Servers) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.holding, l.servers, l.looked = now, servers, true
	retry.Wake(l.observed)
}

// Run writes the log until the context ends.
func (l *Log) Run(ctx context.Context) {
	tick := time.NewTicker(writeInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-l.observed: // so that a condition does not wait for two clocks
			tick.Reset(writeInterval + writeInterval/2)
		}
		l.Write(ctx)
	}
}

// Write commits what is new. A leader that is about to stop calls it, so that its last events are
// not lost.
func (l *Log) Write(ctx context.Context) {
	select {
	case l.writing <- struct{}{}:
		defer func() { <-l.writing }()
	case <-ctx.Done():
		return
	}
	l.mu.Lock()
	queue, holding, servers, looked, lost := l.queue, l.holding, l.servers, l.looked, l.lost
	l.queue, l.lost = nil, 0
	l.mu.Unlock()
	if lost > 0 {
		l.log.Warn("events dropped because the queue was full", "events", lost)
	}
	var r *record
	err := l.state.View(func(v *fsm.View) error {
		r = newRecord(v, time.Now(), servers)
		l.followed = noteFollowers(l.followed, holding)
		r.followed = l.followed
		r.happened(queue)
		if looked {
			r.conditions(holding, time.Since(l.began) >= uncertain)
		}
		return nil
	})
	if err == nil && !r.empty() {
		_, err = l.state.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_RecordEvents{RecordEvents: r.entry}})
	}
	if errors.Is(err, fsm.ErrInvalid) { // an assertion has failed; trying again would not help
		l.log.Error("cannot store events", "error", err)
		return
	}
	if err == nil {
		r.tell(l.log)
		queue = r.deferred
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range queue {
		l.enqueue(h)
	}
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
