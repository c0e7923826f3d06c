package events

import (
	"cmp"
	"slices"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// List answers a request for events.
func List(v *fsm.View, in *metapb.ListEventsRequest) *metapb.ListEventsReply {
	out := &metapb.ListEventsReply{Last: v.LastEvent()}
	stands := activeEvents(v)
	v.LastEvents(func(e *fsmpb.Event) bool {
		if e.Number <= in.After || in.Limit > 0 && len(out.Events) >= int(in.Limit) {
			return false
		}
		if e.Time >= in.SinceUnixMs && Severity(e.Severity) >= in.Least && (len(in.Systems) == 0 || slices.Contains(in.Systems, e.System)) {
			out.Events = append(out.Events, message(e, stands[e.Number]))
		}
		return true
	})
	slices.Reverse(out.Events)
	return out
}

// activeEvents returns the numbers of the events whose conditions still hold.
func activeEvents(v *fsm.View) map[uint64]bool {
	stands := map[uint64]bool{}
	for _, s := range v.StandingConditions() {
		stands[s.Event] = true
	}
	return stands
}

func message(e *fsmpb.Event, stands bool) *metapb.Event {
	count, first := max(e.Count, 1), cmp.Or(e.First, e.Time)
	return &metapb.Event{Number: e.Number, TimeUnixMs: e.Time, Severity: Severity(e.Severity), System: e.System, Message: e.Message, Code: e.Code,
		Kind: e.Kind, Objects: e.Objects, Count: count, FirstUnixMs: first, Ended: e.Ended, Stands: stands}
}
