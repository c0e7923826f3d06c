package events

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"
	"unicode/utf8"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/health"
)

const (
	// repeats is how long after an event the same one counts as its repetition. So many of the last
	// events are compared.
	repeats  = time.Hour
	compared = 500
	// firstPause and lastPause bound how long a repetition waits to be written.
	firstPause = time.Second
	lastPause  = 5 * time.Minute

	// A failure persists if it has been repeated so often, and for so long.
	persistentCount = 10
	persistentTime  = 15 * time.Minute

	maxText    = 800 // bytes of a message
	maxObjects = 800 // bytes of all objects of an event that are listed
)

// tooMany stands for the events beyond the hourly bound of their kind.
const tooMany = "too many to list"

// record is one entry for the log, as it is made.
type record struct {
	view     *fsm.View // valid while the entry is made
	now      time.Time
	servers  Servers
	entry    *fsmpb.RecordEvents
	active   []*fsmpb.StandingCondition
	earlier  map[string]*fsmpb.Event       // the last event of each name and objects
	lately   map[string]int                // how many lines each code has among those
	followed map[health.Identity]time.Time // see Log
	deferred []happened                    // repetitions that are to be written later
}

func newRecord(v *fsm.View, now time.Time, servers Servers) *record {
	r := &record{view: v, now: now, servers: servers, entry: &fsmpb.RecordEvents{}, active: v.StandingConditions(),
		earlier: map[string]*fsmpb.Event{}, lately: map[string]int{}}
	left := compared
	v.LastEvents(func(e *fsmpb.Event) bool {
		if left == 0 || now.Sub(time.UnixMilli(e.Time)).Abs() > repeats { // the clock may have been ahead
			return false
		}
		if e.Tenant == "" { // tenants have budgets of their own
			left--
			r.lately[e.Code]++
		}
		if r.earlier[identity(e)] == nil {
			r.earlier[identity(e)] = e
		}
		return true
	})
	return r
}

func (r *record) empty() bool {
	return len(r.entry.Events)+len(r.entry.Began)+len(r.entry.Ended) == 0
}

// identity is the same for events of which one repeats the other. What is said of a condition may
// change while it comes and goes.
func identity(e *fsmpb.Event) string {
	text := fmt.Sprint(e.Code, e.Severity, e.Ended, e.Objects)
	if !KindOf(e.Code).IsCondition() {
		text += e.Message
	}
	return text
}

// pause is how long the next repetition waits.
func pause(count uint64) time.Duration {
	return retry.Delay(int(count)-1, firstPause, lastPause)
}

// waits tells whether an event repeats too soon.
func (r *record) waits(e *fsmpb.Event) bool {
	before := r.earlier[identity(e)]
	return before != nil && r.now.Sub(time.UnixMilli(before.Time)).Abs() < pause(before.Count)
}

// append adds an event, in the place of the one that it repeats. It returns the event's place in
// the entry, from 1.
func (r *record) append(e *fsmpb.Event) uint64 {
	e.Message, e.Objects = shorten(e.Message, maxText), fitting(e.Objects)
	e.Count = max(e.Count, 1)
	if before := r.earlier[identity(e)]; before != nil {
		e.Number = before.Number
		e.Count += max(before.Count, 1)
		e.First = cmp.Or(before.First, before.Time)
		delete(r.earlier, identity(e)) // an event is replaced once
	}
	r.entry.Events = append(r.entry.Events, e)
	return uint64(len(r.entry.Events))
}

// happened adds the events that were reported. Those beyond the hourly bound of their kind are
// counted in one line.
func (r *record) happened(all []happened) {
	var surplus []happened
	for _, h := range all {
		if limit := KindOf(h.Code).Hourly; limit > 0 && h.Tenant == "" && h.What != tooMany && r.earlier[identity(h.event())] == nil {
			if r.lately[h.Code] >= limit {
				h.Event = Event{Code: h.Code, What: tooMany}
			}
			r.lately[h.Code]++
		}
		if h.What == tooMany {
			surplus = merge(surplus, h)
		} else {
			r.add(h)
		}
	}
	for _, h := range surplus {
		r.add(h)
	}
}

func (r *record) add(h happened) {
	e := h.event()
	if r.waits(e) {
		r.deferred = append(r.deferred, h)
		return
	}
	r.append(e)
	if KindOf(e.Code).Retried && e.Count >= persistentCount && r.now.Sub(time.UnixMilli(e.First)) >= persistentTime {
		alarm := h.event()
		if alarm.Severity = uint32(Error); r.earlier[identity(alarm)] == nil {
			r.append(alarm)
		}
	}
}

// event returns the record of what was reported.
func (h happened) event() *fsmpb.Event {
	kind := KindOf(h.Code)
	text := eventText(kind.Object, h.Objects, "", h.What)
	if h.What == tooMany {
		text = "Further " + h.Code + " events were suppressed because there are " + tooMany
		if h.Tenant != "" {
			text += " for tenant " + h.Tenant[1:]
		}
	}
	e := &fsmpb.Event{Time: h.at.UnixMilli(), Code: h.Code, Severity: uint32(max(h.Severity, kind.Severity)), System: kind.System, Kind: kind.Object,
		Objects: fitting(h.Objects), Message: shorten(text, maxText), Count: h.count, Tenant: h.Tenant}
	if h.count > 1 {
		e.First = h.first.UnixMilli()
	}
	return e
}

// tell writes the events to the daemon's own log.
func (r *record) tell(log *slog.Logger) {
	for _, e := range r.entry.Events {
		level := [...]slog.Level{slog.LevelInfo, slog.LevelWarn, slog.LevelError}[min(e.Severity, uint32(Error))]
		log.Log(context.Background(), level, "event: "+e.Message, "event", e.Code, "system", e.System, "ended", e.Ended, "count", e.Count)
	}
}

// fitting returns the first objects, as far as there is room for them.
func fitting(objects []string) []string {
	size := 0
	for i, o := range objects {
		if size += len(o) + 3; size > maxObjects {
			return objects[:i]
		}
	}
	return objects
}

func shorten(text string, limit int) string {
	text = strings.ToValidUTF8(strings.Map(func(c rune) rune {
		if c < ' ' || c == 0x7f {
			return ' '
		}
		return c
	}, text), "?")
	if len(text) <= limit {
		return text
	}
	for limit -= len("..."); !utf8.RuneStart(text[limit]); limit-- {
	}
	return text[:limit] + "..."
}
