// Package health lists what is wrong with the cluster. Each condition has a description, the
// objects concerned, the time when it began, a severity, and advice. The leading metadata server
// decides that in one place; stat, ls, their JSON, the metrics and the log of events only show
// this list.
//
// # To add a condition
//
// Add a row to package catalog. Then write a Source: a function that checks, and adds a Condition
// for each object concerned. List it in Leader.sources (meta/leader/status.go). If another package
// has the information, give the Source to Leader.Watch. That is all: the condition is shown
// everywhere, equal ones are merged, and the Board remembers when each began.
//
//	func (l *Leader) duplicates(_ *fsm.View, add func(health.Condition)) {
//		for _, d := range l.sessions.Duplicates() {
//			add(health.Condition{Code: catalog.ChunkServerCopied, Kind: health.ChunkServer, Object: fmt.Sprint(d.ID),
//				What: "{has|have} a duplicate on " + d.Host})
//		}
//	}
//
// Equal conditions of several objects are merged, so the text must fit one object as well as many;
// see Describe. Programs read codes, kinds and severities, so these never change.
//
// # DESIGN
//
// Invariant: a condition that makes users' requests wait is Blocked or graver, so that the cluster
// never seems healthy while one waits. If the leader was just elected and cannot tell yet, the
// condition is Unknown, and not the worst that it might be.
//
// The Board calls a Source while it reads the state machine, from any goroutine, and without
// Board.mu.
package health

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// Severity is how grave a condition is. The highest one is the cluster's health.
type Severity = metapb.Condition_Severity

// Severities, ascending.
const (
	Healthy  = metapb.Condition_HEALTHY
	Warning  = metapb.Condition_WARNING  // an administrator should look; no request waits, and no replica is missing
	Degraded = metapb.Condition_DEGRADED // something is missing, but no request waits yet
	Blocked  = metapb.Condition_BLOCKED  // users' requests wait
	Failure  = metapb.Condition_FAILURE  // data cannot be read, or the cluster has stopped repairing itself
	Unknown  = metapb.Condition_UNKNOWN  // the leader cannot tell yet
)

// Kinds of objects.
const (
	Volume         = "volume"
	ChunkServer    = "chunk server"
	MetadataServer = "metadata server"
	Host           = "host"
	Folder         = "folder"
	File           = "file"
	Disk           = "disk"
	Mirror         = "mirror"
	Target         = "target"
	Resource       = "resource"

	Service   = "service"
	Limit     = "limit"
	APIToken  = "API token"
	JoinToken = "join token"

	BackupRepository = "backup repository"
	BackupSchedule   = "backup schedule"
)

// Condition is one problem, of one object or of the whole cluster.
type Condition struct {
	Code     catalog.Code // its row
	Severity Severity     // one of the row's; zero: the first
	Kind     string       // of the object; empty: the whole cluster
	Object   string       // its name or number, as commands accept it
	Host     string       // on which the object runs, if that helps to find it
	What     string       // the problem, in the form that Describe takes
	Outlook  string       // sentences on the consequences, which the Board appends to What
	Advice   string       // with english.Agree's forms, if it can be more specific than the row's remedy
	Since    time.Time    // zero: since the Board first found it
	Planned  bool         // an administrator has brought it about, or it passes by itself: its event is no alarm
	Follows  bool         // another condition is its cause, and is the event for both
	Cause    Identity     // of the root cause, below which it is displayed; zero: none
	Disables []Identity   // servers that it keeps from running, without their codes
	Obstacle string       // a sentence on what keeps the missing replicas from being rebuilt
	Doubt    bool         // the answer is still pending: it is no event, and a Warning that List.WithDoubts makes Unknown
	Step     uint8        // rises to at most 127 as the condition gets worse: each step is an event
}

// severities translates the words of the catalog.
var severities = map[catalog.Severity]Severity{
	catalog.Warning: Warning, catalog.Degraded: Degraded, catalog.Blocked: Blocked, catalog.Failure: Failure, catalog.Unknown: Unknown,
}

// WithDefaults returns the condition with the severity and the remedy of its row, where its source
// has given none.
func (c Condition) WithDefaults() Condition {
	row := c.Code.Row()
	if c.Severity == metapb.Condition_UNSPECIFIED && len(row.Severities) > 0 {
		c.Severity = severities[row.Severities[0]]
	}
	if c.Advice == "" && !row.Transient {
		c.Advice = row.Remedy
	}
	return c
}

// Source checks one thing, or several that belong together, and adds a condition for each object
// with a problem.
type Source func(v *fsm.View, add func(Condition))

// Board asks all sources, and remembers when each condition began.
type Board struct {
	mu      sync.Mutex
	sources []Source
	explain func(*fsm.View, List) List
	recall  func(*fsm.View, Identity) time.Time
	since   map[Identity]time.Time
}

// Identity is the part of a condition that stays the same as long as it holds.
type Identity struct {
	Code         catalog.Code
	Kind, Object string
}

// Identity returns the identity of the condition.
func (c *Condition) Identity() Identity { return Identity{c.Code, c.Kind, c.Object} }

// NewBoard returns a board with sources.
func NewBoard(sources ...Source) *Board {
	return &Board{sources: sources, since: map[Identity]time.Time{}}
}

// Watch adds a source.
func (b *Board) Watch(s Source) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sources = append(b.sources, s)
}

// Explain sets a function that sees what all sources have found together. It may mark conditions,
// and add their common causes. It is set before the first Look.
func (b *Board) Explain(f func(*fsm.View, List) List) { b.explain = f }

// Recall sets a function that returns when a condition began that is new to the Board, or the zero
// time if it begins now. It is set before the first Look, and is not called concurrently.
func (b *Board) Recall(f func(*fsm.View, Identity) time.Time) { b.recall = f }

// Look returns the present conditions. It has to be called regularly, so that the Board knows when
// each began.
func (b *Board) Look(v *fsm.View) List {
	b.mu.Lock()
	sources := slices.Clone(b.sources)
	b.mu.Unlock()
	var all List
	for _, look := range sources {
		look(v, func(c Condition) { all = append(all, c.WithDefaults()) })
	}
	if b.explain != nil {
		all = b.explain(v, all)
	}
	for i := range all {
		if c := &all[i]; c.Outlook != "" {
			c.What, c.Outlook = c.What+". "+c.Outlook, ""
		}
	}
	b.date(v, all)
	slices.SortStableFunc(all, func(a, b Condition) int {
		return cmp.Or(cmp.Compare(b.Severity, a.Severity), cmp.Compare(a.rank(), b.rank()), a.Since.Compare(b.Since), cmp.Compare(a.Code.String(), b.Code.String()))
	})
	return all.WithDoubts()
}

// rank puts causes before what follows from them.
func (c *Condition) rank() int {
	if c.Follows {
		return 1
	}
	return 0
}

// date sets the time when each condition began, unless its source has set it, and forgets
// conditions that have ended.
func (b *Board) date(v *fsm.View, all List) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now, since := time.Now(), make(map[Identity]time.Time, len(all))
	for i := range all {
		c := &all[i]
		if !c.Since.IsZero() {
			continue
		}
		id := c.Identity()
		began := b.since[id]
		if began.IsZero() && b.recall != nil {
			began = b.recall(v, id)
		}
		began = cmp.Or(began, now)
		c.Since, since[id] = began, began
	}
	b.since = since
}
