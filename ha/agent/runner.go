package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/retry"
	"pstorage/meta/hapb"
)

const (
	// firstRetry and lastRetry bound the pause before something is tried again that has failed.
	firstRetry = 500 * time.Millisecond
	lastRetry  = 10 * time.Second
	// checkInterval is how often the parts of a served resource are checked.
	checkInterval = 5 * time.Second
)

// runner runs one resource.
type runner struct {
	agent *Agent
	wake  chan struct{} // holds one: the order has changed

	// guarded by Agent.mu
	name      string             // changes when another resource continues this one (inherit)
	order     *hapb.Order        // nil: it is not named any more, and has to stop
	live      bool               // the lease was valid when the order came, and has not ended since
	suspended bool               // the parts were suspended since the runner has looked
	moved     bool               // another node may have had the resource since the runner has looked
	cancel    context.CancelFunc // ends the call that is under way
	state     hapb.Serving_State
	failure   string
	parts     []*part  // replaced, not changed
	clients   []string // that were connected when the resource was handed over

	// used by the runner's goroutine alone
	started     int // parts that work, from the first
	retry       time.Duration
	failed      *hapb.Order // whose last start has failed; nil: none
	recorded    string      // the name under which it is in the Records; empty: it is not
	interrupted bool        // the parts were suspended, and have not all been started since
	outdated    bool        // the parts are from before another node had the resource, and must never go on
}

// turn is what a runner does next: the order, and the state at that time. ctx ends when either
// changes.
type turn struct {
	ctx   context.Context
	order *hapb.Order
	live  bool
	state hapb.Serving_State
}

// part is a Part with its description.
type part struct {
	Part
	is      *hapb.Part
	touched bool // it was started, or tried to be: something may be left of it
}

// run follows the orders until the resource has stopped and is not named any more.
func (r *runner) run(ctx context.Context) {
	for {
		t, ok := r.next(ctx)
		if !ok {
			return
		}
		again := r.follow(t)
		if t.order == nil && again == 0 {
			continue
		}
		if !r.pause(ctx, again) {
			return
		}
	}
}

// next returns what the present order says. ok is false if there is nothing left to do for the
// resource: the runner is forgotten then.
func (r *runner) next(ctx context.Context) (t turn, ok bool) {
	a := r.agent
	a.mu.Lock()
	defer a.mu.Unlock()
	if r.order == nil && r.state == hapb.Serving_STOPPED {
		delete(a.runners, r.name)
		a.tell()
		return t, false
	}
	select { // the order is read now
	case <-r.wake:
	default:
	}
	if r.suspended {
		r.suspended, r.started, r.interrupted = false, 0, r.touched()
	}
	if r.moved {
		r.moved, r.outdated = false, r.touched()
	}
	t = turn{order: r.order, live: r.live, state: r.state}
	t.ctx, r.cancel = context.WithCancel(ctx)
	return t, true
}

// pause waits for another order, or until it is time to look again; 0: only for an order.
func (r *runner) pause(ctx context.Context, d time.Duration) bool {
	var after <-chan time.Time
	if d > 0 {
		t := time.NewTimer(d)
		defer t.Stop()
		after = t.C
	}
	select {
	case <-after:
	case <-r.wake:
	case <-ctx.Done():
		return false
	}
	return true
}

// follow does what an order says, and returns after what time to look again; 0: with the next
// order.
func (r *runner) follow(t turn) (again time.Duration) {
	switch {
	case t.order == nil || t.order.Action == hapb.Order_STOP:
		return r.stop(t.ctx)
	case t.order.Action == hapb.Order_HAND_OVER && (t.state == hapb.Serving_STOPPED || t.state == hapb.Serving_KEPT):
		return 0 // until the leader has taken note of it
	case !t.live:
		return 0 // until the leader has said whether it is still this node's
	case t.order.Action == hapb.Order_HAND_OVER && r.outdated:
		return r.stop(t.ctx)
	case t.order.Action == hapb.Order_PREPARE:
		return r.prepare(t.ctx, t.order)
	case t.order.Action == hapb.Order_HAND_OVER:
		return r.handOver(t.ctx, t.order)
	}
	return r.serve(t.ctx, t.order)
}

// report sets the state of the resource, unless another order has come: then it is out of date.
func (r *runner) report(ctx context.Context, state hapb.Serving_State, why error) {
	a := r.agent
	a.mu.Lock()
	defer a.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	failure := ""
	if why != nil {
		failure = why.Error()
	}
	if r.state == state && r.failure == failure {
		return
	}
	a.log.Info("resource state changed", "name", r.name, "state", state, "reason", failure)
	r.state, r.failure = state, failure
	a.tell()
}

// fail reports a failure, and returns after what time to try again.
func (r *runner) fail(ctx context.Context, state hapb.Serving_State, err error) time.Duration {
	r.report(ctx, state, err)
	r.retry = retry.NextDelay(r.retry, firstRetry, lastRetry)
	return r.retry
}

func (r *runner) serve(ctx context.Context, order *hapb.Order) time.Duration {
	if err := r.arrange(ctx, order); err != nil {
		return r.fail(ctx, hapb.Serving_FAILED, err)
	}
	if err := r.startOrder(ctx, order); err != nil {
		if ctx.Err() == nil {
			r.failed = order
		}
		return r.fail(ctx, hapb.Serving_FAILED, err)
	}
	r.failed = nil
	works, err := r.check(ctx)
	if !works {
		r.report(ctx, hapb.Serving_FAILED, err)
		return checkInterval
	}
	r.retry = 0
	r.report(ctx, hapb.Serving_SERVING, err)
	return checkInterval
}

// check checks the parts. It returns the first failure, or else the first impairment.
func (r *runner) check(ctx context.Context) (works bool, why error) {
	for _, p := range r.parts {
		c, ok := p.Part.(Checker)
		if !ok {
			continue
		}
		if err := c.Check(ctx); err != nil {
			if err = fmt.Errorf("%s: %w", describe(p.is), err); !errors.As(err, new(Impaired)) {
				return false, err
			}
			why = cmp.Or(why, err)
		}
	}
	return true, why
}

// startOrder records the resource and starts it. After a failure it is reported as failed until it
// works: the leader moves only what has failed without a break.
func (r *runner) startOrder(ctx context.Context, order *hapb.Order) error {
	if r.started == len(r.parts) {
		return r.start(ctx)
	}
	if r.failed != order {
		r.report(ctx, hapb.Serving_STARTING, nil)
	}
	if err := r.record(order); err != nil {
		return err
	}
	if err := r.start(ctx); err != nil || len(order.GetProbe()) == 0 {
		return err
	}
	probed := proto.CloneOf(order)
	probed.Probe = nil // the daemon's next process need not probe again
	return r.record(probed)
}

// start starts the parts that do not work yet, in order.
func (r *runner) start(ctx context.Context) error {
	for r.started < len(r.parts) {
		p := r.parts[r.started]
		p.touched = true
		if err := p.Start(ctx); err != nil {
			return fmt.Errorf("%s: %w", describe(p.is), err)
		}
		if ctx.Err() != nil { // the lease may have ended meanwhile, and with it the part
			return ctx.Err()
		}
		r.started++
	}
	r.interrupted = false
	return nil
}

// arrange gives the resource the parts that the order names. Those that it had before are stopped,
// beginning with the first that is different; all, if they are outdated. While none was started
// they are made again: the order to serve says more than that to prepare, such as who the clients
// are.
func (r *runner) arrange(ctx context.Context, order *hapb.Order) error {
	want := order.GetResource().GetParts()
	same := 0
	for same < min(len(want), len(r.parts)) && (proto.Equal(want[same], r.parts[same].is) || r.widen(same, want[same])) {
		same++
	}
	if !r.touched() || r.outdated {
		same = 0
	} else if same == len(want) && same == len(r.parts) {
		return nil
	}
	if err := r.stopParts(ctx, same, true); err != nil {
		return err
	}
	parts := slices.Clone(r.parts[:same])
	of := contextOf(order)
	for _, p := range want[same:] {
		made, err := r.agent.cfg.Parts(of, p)
		if err != nil {
			return fmt.Errorf("%s: %w", describe(p), err)
		}
		parts = append(parts, &part{Part: made, is: p})
	}
	r.setParts(parts)
	return nil
}

func (r *runner) setParts(parts []*part) {
	r.agent.mu.Lock()
	defer r.agent.mu.Unlock()
	r.parts = parts
}

func contextOf(order *hapb.Order) Context {
	resource := order.GetResource()
	of := Context{Resource: resource.GetName(), Generation: order.GetGeneration(), Clients: order.GetClients(), Probe: order.GetProbe()}
	if events := resource.GetEvents(); len(events) > 0 {
		of.From = events[len(events)-1].GetFrom()
	}
	for _, p := range resource.GetParts() {
		if address := p.GetAddress(); address != "" {
			of.Addresses = append(of.Addresses, address)
		}
	}
	return of
}

// stopParts stops the parts from the last down to the first that is given.
func (r *runner) stopParts(ctx context.Context, first int, force bool) error {
	if force {
		if err := abort(ctx, r.parts[first:]); err != nil {
			return err
		}
	}
	for i := len(r.parts) - 1; i >= first; i-- {
		p := r.parts[i]
		if !p.touched {
			continue
		}
		r.started = min(r.started, i)
		if err := p.Stop(ctx, force); err != nil {
			return fmt.Errorf("%s: %w", describe(p.is), err)
		}
		p.touched = false
	}
	if first == 0 {
		r.outdated, r.interrupted = false, false
	}
	return nil
}

// abort lets fail what waits for suspended parts. Otherwise the parts after them might never stop.
func abort(ctx context.Context, parts []*part) error {
	for _, p := range parts {
		if a, ok := p.Part.(Aborter); ok && p.touched {
			if err := a.Abort(ctx); err != nil {
				return fmt.Errorf("%s: %w", describe(p.is), err)
			}
		}
	}
	return nil
}

func (r *runner) stop(ctx context.Context) time.Duration {
	if r.touched() {
		r.report(ctx, hapb.Serving_STOPPING, nil)
	}
	if err := r.stopParts(ctx, 0, true); err != nil {
		return r.fail(ctx, hapb.Serving_STOPPING, err)
	}
	r.stopped(ctx)
	return 0
}

// stopped forgets the parts, as they may be described differently next time.
func (r *runner) stopped(ctx context.Context) {
	r.setParts(nil)
	r.unrecord()
	r.started, r.retry = 0, 0
	r.report(ctx, hapb.Serving_STOPPED, nil)
}

func (r *runner) touched() bool {
	return slices.ContainsFunc(r.parts, func(p *part) bool { return p.touched })
}

func (r *runner) prepare(ctx context.Context, order *hapb.Order) time.Duration {
	err := r.arrange(ctx, order)
	for _, p := range r.parts {
		if c, ok := p.Part.(Preparer); ok && err == nil {
			if err = c.Prepare(ctx); err != nil {
				err = fmt.Errorf("%s: %w", describe(p.is), err)
			}
		}
	}
	if err != nil {
		return r.fail(ctx, hapb.Serving_FAILED, err)
	}
	r.report(ctx, hapb.Serving_PREPARED, nil)
	return 0
}

// describe names a part for people.
func describe(p *hapb.Part) string {
	switch x := p.GetPart().(type) {
	case *hapb.Part_Volume:
		return "volume " + x.Volume
	case *hapb.Part_Target:
		return "target " + x.Target
	case *hapb.Part_TargetsAt:
		return "targets at " + x.TargetsAt
	case *hapb.Part_Export:
		return "export " + x.Export
	case *hapb.Part_Mount:
		return "mount of " + x.Mount.GetVolume()
	case *hapb.Part_Address:
		return "address " + x.Address
	case *hapb.Part_Unit:
		return "unit " + x.Unit
	case *hapb.Part_Script:
		return "script " + x.Script
	}
	return "a component that this version does not support"
}
