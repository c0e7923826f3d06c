package views

import (
	"strings"
	"time"

	"pstorage/admin/size"
	"pstorage/internal/nvmeterms"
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

// NewEvent converts an event to its view.
func NewEvent(e *metapb.Event) Event {
	return Event{
		Number: e.GetNumber(), Time: time.UnixMilli(e.GetTimeUnixMs()).UTC(), System: e.GetSystem(), Severity: strings.ToLower(e.GetSeverity().String()),
		Event: e.GetCode(), Message: nvmeterms.Message(e.GetMessage()), Kind: e.GetKind(), Objects: append([]string{}, e.GetObjects()...),
		Count: e.GetCount(), First: time.UnixMilli(e.GetFirstUnixMs()).UTC(), Ended: e.GetEnded(), Stands: e.GetStands(),
	}
}

// Text returns the event's message as get-event words it, without how often it has repeated.
func (e Event) Text() string { return size.InText(Printable(e.Message)) }

// NewEvents converts events to their views.
func NewEvents(all []*metapb.Event) []Event { return Map(all, NewEvent) }
