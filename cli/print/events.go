package print

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pstorage/admin/size"
	"pstorage/meta/metapb"
)

// Event is something that has happened in the cluster, or a condition that began or ended.
type Event struct {
	Number   uint64    `json:"number"` // rises with each event
	Time     time.Time `json:"time"`   // of the last time that it happened
	System   string    `json:"system"`
	Severity string    `json:"severity"` // info, warning or error
	Event    string    `json:"event"`    // a short name that never changes
	Message  string    `json:"message"`
	Kind     string    `json:"kind,omitempty"` // kind of the objects: volume, chunk server, ...
	Objects  []string  `json:"objects"`        // some of them if there are many
	Count    uint64    `json:"count"`          // how often it has happened since First
	First    time.Time `json:"first"`
	Ended    bool      `json:"ended"`  // a condition has ended
	Stands   bool      `json:"stands"` // a condition has begun, and still holds
}

// NewEvents converts events to their views.
func NewEvents(all []*metapb.Event) []Event {
	out := make([]Event, 0, len(all))
	for _, e := range all {
		out = append(out, Event{
			Number: e.GetNumber(), Time: time.UnixMilli(e.GetTimeUnixMs()).UTC(), System: e.GetSystem(), Severity: strings.ToLower(e.GetSeverity().String()),
			Event: e.GetCode(), Message: e.GetMessage(), Kind: e.GetKind(), Objects: append([]string{}, e.GetObjects()...),
			Count: e.GetCount(), First: time.UnixMilli(e.GetFirstUnixMs()).UTC(), Ended: e.GetEnded(), Stands: e.GetStands(),
		})
	}
	return out
}

// eventLine has columns of fixed widths, so that lines which are written later fit those before.
const eventLine = "%-19s %-3s %-3s %s"

// EventTitle is the line above those of Event.Line.
var EventTitle = fmt.Sprintf(eventLine, "TIME", "SYS", "SEV", "MESSAGE")

// Line returns the event as one line, with the time of this machine's zone.
func (e Event) Line() string {
	return fmt.Sprintf(eventLine, e.Time.Local().Format(time.DateTime), e.System, e.sev(), e.text())
}

// Brief returns the event as one line, without its time.
func (e Event) Brief() string { return e.System + " " + e.sev() + " " + e.text() }

// severities lists those of events in ascending order, with their short names and moods.
var severities = []struct {
	name, short string
	mood        Mood
}{{"info", "INF", Plain}, {"warning", "WRN", Warn}, {"error", "ERR", Bad}}

// rank is the event's place in severities. What a later version may add counts as the gravest.
func (e Event) rank() int {
	for i, s := range severities {
		if s.name == e.Severity {
			return i
		}
	}
	return len(severities) - 1
}

func (e Event) sev() string { return severities[e.rank()].short }

// text returns the message, and how often it has repeated.
func (e Event) text() string {
	text := size.InText(printable(e.Message))
	if e.Count > 1 {
		return fmt.Sprintf("%s (%d times since %s)", text, e.Count, shortTime(e.First, e.Time))
	}
	return text
}

// shortTime formats a time, with its date only if that is not the one of another time.
func shortTime(t, beside time.Time) string {
	if t, beside = t.Local(), beside.Local(); t.Format(time.DateOnly) == beside.Format(time.DateOnly) {
		return t.Format(time.TimeOnly)
	}
	return t.Format("Jan _2 15:04")
}

// EventBlock is the name of the table of events.
const EventBlock = "events"

// eventBlock lists the events, the newest first.
func (s Status) eventBlock() Block {
	b := Block{Name: EventBlock, Columns: []Column{{"TIME", 0}, {"SYS", 0}, {"SEV", 0}, {"MESSAGE", 0}}}
	for _, e := range slices.Backward(s.Events) {
		cells := []Cell{{shortTime(e.Time, now()), float64(e.Number)}, label(e.System), {e.sev(), float64(e.rank())}, label(e.text())}
		b.Rows = append(b.Rows, Row{cells, severities[e.rank()].mood})
	}
	return b
}
