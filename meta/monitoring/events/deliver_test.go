package events

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// inbox is a receiver.
type inbox struct {
	least   Severity
	fails   error
	rejects string // a message
	got     []string
}

// delivery returns that of a new leader.
func (in *inbox) delivery(c *cluster) *Delivery {
	return NewDelivery(c, func() ([]Receiver, error) {
		return []Receiver{{Name: "webhook", Least: in.least, Send: func(_ context.Context, e *metapb.Event) error {
			if e.Message == in.rejects {
				return ErrRejected
			}
			if in.fails == nil {
				in.got = append(in.got, e.Message)
			}
			return in.fails
		}}}, nil
	})
}

// deliver lets time pass, and delivers after each second.
func (c *cluster) deliver(d *Delivery, during time.Duration) {
	for range during / time.Second {
		c.pass(time.Second)
		for _, r := range d.due() {
			d.round(c.t.Context(), r)
		}
	}
}

func (c *cluster) setting(what string) { c.log.Report(Event{Code: "setting-changed", What: what}) }

func TestAReceiverGetsEachEventThroughFailuresAndElections(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		in := &inbox{}
		d := in.delivery(c)
		c.setting("before it was set up")
		c.deliver(d, time.Second)
		c.setting("a")
		c.deliver(d, time.Second)
		in.fails = errors.New("it is down")
		c.setting("b")
		c.setting("c")
		c.deliver(d, time.Minute)
		var said health.List
		d.Conditions(nil, func(c health.Condition) { said = append(said, c) })
		if len(said) != 1 || !strings.Contains(said[0].What, "it is down") {
			t.Errorf("conditions: %v", said)
		}
		c.lead()
		d, in.fails = in.delivery(c), nil
		c.deliver(d, time.Second)
		entries := c.entries
		c.deliver(d, time.Minute)
		if got := strings.Join(in.got, " "); got != "A B C" || c.entries != entries {
			t.Errorf("got %q; %d entries while nothing happened", got, c.entries-entries)
		}
	})
}

func TestWhoWasAlarmedHearsOfTheEnd(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		in := &inbox{least: Warning}
		d := in.delivery(c)
		c.setting("a")
		c.deliver(d, uncertain)
		c.begins("chunk-server-full", health.Warning, "1")
		c.holding = append(c.holding, health.Condition{Code: catalog.ClockWrong, Severity: health.Warning, Planned: true})
		c.setting("b")
		c.deliver(d, 5*time.Second)
		c.holding = nil
		c.deliver(d, 5*time.Second)
		if got := strings.Join(in.got, "|"); got != "Disk 1: bad|Disk 1 has free space again (after 6 s)" {
			t.Errorf("got %q", got)
		}
	})
}

// Whoever reaches a metadata server can be refused by it.
func TestStrangersCannotPushTheRestOutOfTheLog(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		for i := range 600 {
			c.log.Report(Event{Code: "node-refused", Objects: []string{fmt.Sprint(i)}, What: "was refused"})
			c.pass(time.Second)
		}
		c.pass(lastPause)
		list := c.list(&metapb.ListEventsRequest{}).Events
		if last := list[len(list)-1]; len(list) != few+1 || last.Count != 600-few {
			t.Errorf("%d lines, the last: %v", len(list), last)
		}
	})
}

func TestARejectedEventIsReportedAndDoesNotDelayOthers(t *testing.T) {
	run(t, fsm.Level, func(c *cluster) {
		in := &inbox{rejects: "B"}
		d := in.delivery(c)
		want := func(got, conditions string) {
			t.Helper()
			var codes []string
			d.Conditions(nil, func(c health.Condition) { codes = append(codes, c.Code.String()) })
			if strings.Join(in.got, " ") != got || strings.Join(codes, " ") != conditions {
				t.Errorf("got %q and %q, want %q and %q", in.got, codes, got, conditions)
			}
		}
		c.setting("before it was set up")
		c.deliver(d, time.Second)
		c.setting("a")
		c.setting("b")
		c.setting("c")
		c.deliver(d, time.Second)
		want("A C", "delivery-rejected")
		time.Sleep(rejectionNotice)
		want("A C", "")

		in.rejects = "D"
		c.setting("d")
		c.deliver(d, time.Second)
		in.rejects = "E"
		c.setting("e")
		c.deliver(d, time.Second)
		time.Sleep(2 * rejectionNotice)
		want("A C", "delivery-rejected")
		d.Conditions(nil, func(c health.Condition) {
			if !strings.Contains(c.What, "missed 2 events") {
				t.Error(c.What)
			}
		})
		c.lead()
		d, in.rejects = in.delivery(c), ""
		c.deliver(d, time.Second)
		want("A C", "")
	})
}
