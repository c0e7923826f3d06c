package ha

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
)

// logged waits until the log of events has one with a severity and a text.
func (l *lab) logged(severity events.Severity, text string) {
	l.t.Helper()
	var all []*metapb.Event
	for range 10 {
		time.Sleep(time.Second)
		_ = l.now().leader.View(func(v *fsm.View) error { all = events.List(v, &metapb.ListEventsRequest{}).Events; return nil })
		if slices.ContainsFunc(all, func(e *metapb.Event) bool { return e.Severity == severity && strings.Contains(e.Message, text) }) {
			return
		}
	}
	l.t.Fatalf("no %v event says %q: %v", severity, text, all)
}

func TestDecisionsAreEventsWithTheirReasons(t *testing.T) {
	inLab(t, func(l *lab) {
		time.Sleep(time.Minute)
		l.resource("r", 1)
		first, _ := l.served("r", time.Second)
		l.logged(events.Info, "Resource r is assigned to node node-"+first)

		l.boxes[first].set(func() { l.boxes[first].cut = true })
		l.logged(events.Warning, "Resource r is failing over from node node-"+first)
		l.logged(events.Warning, "Host node-"+first+" is not sending HA heartbeats")
		l.boxes[first].set(func() { l.boxes[first].cut = false })
		l.logged(events.Info, "Host node-"+first+" is up again")

		if err := l.move("r", "node-"+first); err != nil {
			t.Fatal(err)
		}
		l.logged(events.Info, "to node node-"+first+": requested by an administrator")

		for _, b := range l.boxes {
			b.set(func() { b.fails["s"] = true })
		}
		l.resource("s", 2)
		time.Sleep(time.Minute)
		l.logged(events.Error, "Resource s is broken")
		if _, err := l.now().CleanupBroken(context.Background(), &hapb.CleanupBrokenRequest{}); err != nil {
			t.Fatal(err)
		}
		l.logged(events.Info, "Resource s is being retried")
	})
}

func TestADrainedNodeIsSwitchedOffWithoutAnAlarm(t *testing.T) {
	inLab(t, func(l *lab) {
		if _, err := l.now().Drain(context.Background(), &hapb.DrainRequest{Node: "node-a"}); err != nil {
			t.Fatal(err)
		}
		l.boxes["a"].set(func() { l.boxes["a"].cut = true })
		l.logged(events.Info, "Host node-a is not sending HA heartbeats")
	})
}
