package print

import (
	"fmt"
	"slices"
	"time"

	"pstorage/admin/views"
)

// eventFormat has columns of fixed widths, so that lines which are written later fit those before.
const eventFormat = "%-19s %-3s %-3s %s"

// EventTitle is the line above those of Event.Line.
var EventTitle = fmt.Sprintf(eventFormat, "TIME", "SYS", "SEV", "MESSAGE")

// EventLine returns the event as one line, with the time of this machine's zone.
func EventLine(e views.Event) string {
	return fmt.Sprintf(eventFormat, e.Time.Local().Format(time.DateTime), e.System, eventSeverity(e), eventText(e))
}

// EventBrief returns the event as one line, without its time.
func EventBrief(e views.Event) string { return e.System + " " + eventSeverity(e) + " " + eventText(e) }

// severities lists those of events in ascending order, with their short names and moods.
var severities = []struct {
	name, short string
	level       Level
}{{"info", "INF", Plain}, {"warning", "WRN", Warn}, {"error", "ERR", Bad}}

// eventRank is the event's place in severities. What a later version may add counts as the gravest.
func eventRank(e views.Event) int {
	for i, s := range severities {
		if s.name == e.Severity {
			return i
		}
	}
	return len(severities) - 1
}

func eventSeverity(e views.Event) string { return severities[eventRank(e)].short }

// eventText returns the message, and how often it has repeated.
func eventText(e views.Event) string {
	if e.Count > 1 {
		return fmt.Sprintf("%s (%d times since %s)", e.Text(), e.Count, shortTime(e.First, e.Time))
	}
	return e.Text()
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
func eventBlock(s views.Status) Block {
	b := Block{Name: EventBlock, Columns: []Column{{"TIME", 0}, {"SYS", 0}, {"SEV", 0}, {"MESSAGE", 0}}}
	for _, e := range slices.Backward(s.Events) {
		cells := []Cell{{shortTime(e.Time, now()), float64(e.Number)}, label(e.System), {eventSeverity(e), float64(eventRank(e))}, label(eventText(e))}
		b.Rows = append(b.Rows, Row{cells, severities[eventRank(e)].level})
	}
	return b
}
