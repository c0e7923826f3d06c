// Package catalog is the table of conditions: the problems that a cluster reports for as long as
// they last. Each has one Row with its code, meaning, severities, remedy and runbook, and with how
// the event log treats it. The metadata servers, stat, the console and the REST API read these
// rows, docs/reference/conditions.md is generated from them, and the alert rules are checked
// against them.
//
// # To add a condition
//
// Add a row to the file of its subsystem, and raise it from a health.Source. Then run "make docs".
// Only this package can create a Code, so a source cannot raise a condition that has no row.
// Programs read codes and severities, so these never change.
package catalog

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Severity is how grave a condition is, in the word that JSON and the metrics use.
type Severity string

// Severities, ascending. Package health explains them.
const (
	Warning  Severity = "warning"
	Degraded Severity = "degraded"
	Blocked  Severity = "blocked"
	Failure  Severity = "failure"
	Unknown  Severity = "unknown"
)

// Subsystems, as events name them.
const (
	Journal  = "JRN" // the metadata servers among themselves, and the log that they share
	Metadata = "MDS" // chunk servers, replicas and free space
	Volumes  = "VOL"
	Serving  = "HA" // targets and other resources, and the hosts that serve them
	Trust    = "SEC"
	Network  = "NET"
	Settings = "CFG"
)

// Row describes a condition.
type Row struct {
	Code       string
	System     string
	Severities []Severity // that it can have; the first applies unless its source chooses another
	Meaning    string
	// Remedy says what to do, with english.Agree's forms. It is the advice of a condition, unless the
	// source gives one that names the objects.
	Remedy string
	// Transient conditions can end without an administrator, so they have only their source's advice.
	Transient bool
	Runbook   string // a page of the manual, relative to docs
	Event     Event
}

// Event is how the event log treats a condition. The zero value keeps it out of the log.
//
// Receivers that page take only errors. So whatever needs an administrator must become an Error,
// and whatever ends by itself must not. A Warn is a condition that may end by itself: see LevelAt.
type Event struct {
	Level     Level
	Escalates time.Duration // how long a Warn may last until it is an Error; 0: lingering, or not at all if users wait
	Heals     bool          // it never escalates by its age: it needs no administrator, or another condition alerts
	Overdue   time.Duration // how long it may last until it is an Error although it is planned; 0: for ever

	Settles  time.Duration // how long it has to hold before it is an event: a restart is none
	Together bool          // all objects share an event
	Becomes  string        // the condition that takes its place when it lasts
	HiddenBy []string      // conditions that replace it in the status: it has not ended while one of them holds
	Ended    string        // the message when it ends
}

// LevelAt returns the level of a condition that is not planned, and has lasted so long. blocks:
// users wait because of it.
func (e Event) LevelAt(age time.Duration, blocks bool) Level {
	switch {
	case blocks && age >= e.Escalates:
		return Error
	case e.Level == Warn && !e.Heals && age >= cmp.Or(e.Escalates, lingering):
		return Error
	}
	return e.Level
}

// Level is the severity of a condition's event.
type Level uint8

// Levels.
const (
	Warn Level = iota
	Info
	Error
)

// Values of Event.Settles.
const (
	// noticed is how long it takes until all silent chunk servers of a host count as inactive: their
	// last heartbeats are up to a second apart. Then the event is about the host, and not about the
	// first.
	noticed = 6500 * time.Millisecond
	// Restarted daemons are back within restart, and have what they serve again within recovering.
	restart    = 4 * time.Second
	recovering = 6 * time.Second
	// retrying lets a failed background job be retried on another host before it is an event.
	retrying = time.Minute
)

// Values of Event.Escalates and Event.Overdue.
const (
	// stall is the SCSI timeout of Linux guests. A failover takes less.
	stall = 30 * time.Second
	// outage is longer than a reboot.
	outage = 5 * time.Minute
	// lingering is the default.
	lingering = 15 * time.Minute
	// forgotten is how long work on a server may take outside of a maintenance.
	forgotten = time.Hour
	// copying is the time for background work that moves much data.
	copying = 12 * time.Hour
)

// Code refers to a row. The zero value refers to none.
type Code struct{ row *Row }

var byName = map[string]Code{}

func define(r Row) Code {
	if _, taken := byName[r.Code]; taken {
		panic("two conditions have the code " + r.Code)
	}
	byName[r.Code] = Code{&r}
	return byName[r.Code]
}

// Lookup returns the row of a code that another process has sent. A later version may send codes
// that have none.
func Lookup(name string) (c Code, known bool) {
	c, known = byName[name]
	return c, known
}

// Rows returns all rows, ordered by code.
func Rows() (all []Row) {
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		all = append(all, byName[name].Row())
	}
	return all
}

// Row returns the row, whose slices the caller must not change. It is empty for the zero Code.
func (c Code) Row() Row {
	if c.row == nil {
		return Row{}
	}
	return *c.row
}

// String returns the name by which programs know the condition.
func (c Code) String() string {
	if c.row == nil {
		return ""
	}
	return c.row.Code
}

// RunbookPath returns the path of the runbook as messages name it, or "" if the row has none.
func (r Row) RunbookPath() string {
	if r.Runbook == "" {
		return ""
	}
	return "docs/" + r.Runbook
}
