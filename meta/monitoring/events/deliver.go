package events

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

const (
	// deliverInterval is how often the receivers and the log are looked at.
	deliverInterval = 500 * time.Millisecond
	// firstRetry and lastRetry bound the pause after a receiver has failed.
	firstRetry = time.Second
	lastRetry  = 30 * time.Second
	// tooOld is the age from which an event is not delivered any more.
	tooOld = 24 * time.Hour
	// maxBatch is how many events are delivered before the log notes how far that has come.
	maxBatch = 100
	// rejectionNotice is how long a rejection is reported once a later event has been accepted. Until
	// then the receiver may be rejecting everything, so it is reported for tooOld.
	rejectionNotice = time.Hour
)

// ErrRejected means that a receiver has refused an event for its content, so that a retry is
// useless.
var ErrRejected = errors.New("the event was rejected")

// Receiver takes events out of the cluster.
type Receiver struct {
	Name  string   // under which the log notes what it has got; the same on all metadata servers
	Least Severity // it gets these events and graver ones, and the ends of such conditions
	// Send delivers one event. It returns within a bounded time. Its error is shown to everybody who
	// may look at the cluster, so it has no secrets. After ErrRejected, the event is skipped.
	Send func(context.Context, *metapb.Event) error
}

// Receivers returns the receivers that an administrator has set up on this machine, as they are
// now.
type Receivers func() ([]Receiver, error)

// Delivery hands the log's events to receivers during one leader's term.
//
// Each receiver gets each event at least once, in order: the log notes how far it has come, and the
// next leader goes on from there. A receiver that fails holds up neither the log nor the others.
// An event that it rejects is reported, and does not hold up later ones.
type Delivery struct {
	state     State
	receivers Receivers

	mu       sync.Mutex
	wrong    error // why the receivers are not known
	couriers map[string]*courier
}

// courier serves one receiver. Guarded by Delivery.mu.
type courier struct {
	upto    uint64 // the last event that it is done with
	busy    bool
	failure error
	pause   time.Duration
	next    time.Time

	rejection   error // of the last event that was skipped
	rejected    int   // events that were skipped since the report began
	reportUntil time.Time
}

// NewDelivery returns a delivery that begins with Run.
func NewDelivery(state State, receivers Receivers) *Delivery {
	return &Delivery{state: state, receivers: receivers, couriers: map[string]*courier{}}
}

// Run delivers until the context ends.
func (d *Delivery) Run(ctx context.Context) {
	var rounds sync.WaitGroup
	defer rounds.Wait()
	deliver := func() {
		for _, r := range d.due() {
			rounds.Go(func() { d.round(ctx, r) })
		}
	}
	deliver()
	retry.Every(ctx.Done(), deliverInterval, nil, deliver)
}

// due returns the receivers that nothing is being sent to, and marks them as busy.
func (d *Delivery) due() (out []Receiver) {
	all, err := d.receivers()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.wrong = err
	maps.DeleteFunc(d.couriers, func(name string, c *courier) bool {
		return !c.busy && !slices.ContainsFunc(all, func(r Receiver) bool { return r.Name == name })
	})
	for _, r := range all {
		if d.couriers[r.Name] == nil {
			d.couriers[r.Name] = &courier{}
		}
		if c := d.couriers[r.Name]; !c.busy && !time.Now().Before(c.next) {
			c.busy, out = true, append(out, r)
		}
	}
	return out
}

// round sends a receiver what it has not got yet.
func (d *Delivery) round(ctx context.Context, r Receiver) {
	d.mu.Lock()
	c := d.couriers[r.Name]
	upto := c.upto
	d.mu.Unlock()
	upto, err := d.deliver(ctx, r, upto)
	d.mu.Lock()
	defer d.mu.Unlock()
	c.upto, c.busy, c.failure = upto, false, err
	if err == nil {
		c.pause = 0
		return
	}
	c.pause = retry.NextDelay(c.pause, firstRetry, lastRetry)
	c.next = time.Now().Add(c.pause)
}

// deliver sends the events after a number, and returns the last one that the receiver is done with.
// Only the receiver's errors count: if the log cannot be read or written, this leader is ending.
func (d *Delivery) deliver(ctx context.Context, r Receiver, after uint64) (upto uint64, err error) {
	var all []*metapb.Event
	var first bool
	if d.state.View(func(v *fsm.View) error {
		if after = max(after, v.Delivered(r.Name)); after == 0 { // a new receiver is spared the past
			first, after = true, v.LastEvent()
		}
		all, upto = unsent(v, r.Least, after)
		return nil
	}) != nil {
		return after, nil
	}
	sent := 0
	for _, e := range all {
		if err = d.send(ctx, r, e); err != nil {
			upto = e.Number - 1
			break
		}
		sent++
	}
	if upto > 0 && (first || sent > 0) {
		done := &fsmpb.RecordEvents{Delivered: []*fsmpb.Delivered{{To: r.Name, Upto: upto}}}
		_, _ = d.state.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_RecordEvents{RecordEvents: done}}) // at worst, the next leader sends them again
	}
	return upto, err
}

// send returns nil if the receiver is done with the event, which includes a rejection.
func (d *Delivery) send(ctx context.Context, r Receiver, e *metapb.Event) error {
	err := r.Send(ctx, e)
	d.mu.Lock()
	defer d.mu.Unlock()
	switch c := d.couriers[r.Name]; {
	case errors.Is(err, ErrRejected):
		if c.rejected++; !time.Now().Before(c.reportUntil) {
			c.rejected = 1
		}
		c.rejection, c.reportUntil = fmt.Errorf("event %d: %w", e.Number, err), time.Now().Add(tooOld)
		return nil
	case err == nil && time.Until(c.reportUntil) > rejectionNotice:
		c.reportUntil = time.Now().Add(rejectionNotice)
	}
	return err
}

// unsent returns the next events for a receiver, and the last one that it has looked at.
func unsent(v *fsm.View, least Severity, after uint64) (out []*metapb.Event, last uint64) {
	last = after
	var stands map[uint64]bool
	v.Events(after, func(e *fsmpb.Event) bool {
		if last = e.Number; time.Since(time.UnixMilli(e.Time)) < tooOld && weight(v, e) >= least {
			if stands == nil {
				stands = activeEvents(v)
			}
			out = append(out, message(e, stands[e.Number]))
		}
		return len(out) < maxBatch
	})
	return out, last
}

// weight is the severity by which a receiver gets an event. The end of a condition is as grave as
// its beginning was, so that whoever was alarmed hears that it is over.
func weight(v *fsm.View, e *fsmpb.Event) Severity {
	gravest := Severity(e.Severity)
	if !e.Ended {
		return gravest
	}
	v.LastEvents(func(before *fsmpb.Event) bool {
		shares := len(e.Objects) == 0 || slices.ContainsFunc(before.Objects, func(o string) bool { return slices.Contains(e.Objects, o) })
		if before.Number >= e.Number || before.Code != e.Code || !shares {
			return true
		}
		gravest = max(gravest, Severity(before.Severity))
		return !before.Ended
	})
	return gravest
}

// Conditions is a health.Source: receivers that do not get their events.
func (d *Delivery) Conditions(_ *fsm.View, add func(health.Condition)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := health.Condition{Code: catalog.DeliveryFailing}
	if d.wrong != nil {
		c.What = fmt.Sprintf("events cannot be delivered: %v", d.wrong)
		add(c)
	}
	for _, name := range slices.Sorted(maps.Keys(d.couriers)) {
		if err := d.couriers[name].failure; err != nil {
			c.Kind, c.Object, c.What = "receiver", name, fmt.Sprintf("{is|are} not receiving events: %v", err)
			add(c)
		}
		if to := d.couriers[name]; time.Now().Before(to.reportUntil) {
			add(health.Condition{Code: catalog.DeliveryRejected, Kind: "receiver", Object: name,
				What: fmt.Sprintf("{has|have} missed %s, most recently %v", english.Count(to.rejected, "event"), to.rejection)})
		}
	}
}
