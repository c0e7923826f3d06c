package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"pstorage/internal/retry"
	"pstorage/target/internal/san"
)

// ErrElsewhere is the error of a login to a target that another node is about to serve, or that
// this node may serve again soon. Initiators try again.
var ErrElsewhere = errors.New("the target is moving to or from another node")

// moving says which targets may be served while the node takes part in high availability. Agent.mu
// guards it.
type moving struct {
	joined   bool                  // otherwise each target that is registered here is served
	admitted map[string]bool       // by selector (shared.go)
	paused   map[string]bool       // by selector: targets that start meanwhile take no logins either
	open     map[string][]*os.File // by selector: connections of ended sessions, which are silent
	changed  chan struct{}         // closed when a served target or a description has changed
}

// admits reports whether a target may be served. The caller holds Agent.mu.
func (a *Agent) admits(info *san.Target) bool {
	return !a.moving.joined || slices.ContainsFunc(selectors(info), func(s string) bool { return a.moving.admitted[s] })
}

// isPaused reports whether a target belongs to a paused selector. The caller holds Agent.mu.
func (a *Agent) isPaused(info *san.Target) bool {
	return slices.ContainsFunc(selectors(info), func(s string) bool { return a.moving.paused[s] })
}

// pause stops or resumes the logins to the selected targets, and returns those that are not ending.
func (a *Agent) pause(selector string, paused bool) (running []*san.Target) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.pauseLocked(selector, paused)
}

func (a *Agent) pauseLocked(selector string, paused bool) (running []*san.Target) {
	if delete(a.moving.paused, selector); paused && a.moving.admitted[selector] {
		a.moving.paused[selector] = true
	}
	for _, e := range a.selected(selector) {
		if e.paused = paused; !e.ending {
			running = append(running, &e.info)
		}
	}
	return running
}

// tellChanged wakes those who wait for a target. The caller holds Agent.mu.
func (a *Agent) tellChanged() {
	close(a.moving.changed)
	a.moving.changed = make(chan struct{})
}

// actSoon has the served targets and the listeners updated at once: initiators wait for that.
func (a *Agent) actSoon() {
	retry.Wake(a.urgent)
}

// SetJoined says whether the node takes part in high availability. Then it serves only the targets
// for which Serve was called, and those that it serves already.
func (a *Agent) SetJoined(joined bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if joined && !a.moving.joined {
		for name, e := range a.served {
			a.moving.admitted[name] = !e.ending && !e.owner.elsewhere
		}
	}
	a.moving.joined = joined
	a.wakeUp()
}

// Serve serves the selected targets that are registered on this node, and returns when initiators
// can log in. Their volumes are open then. The host may get the targets' addresses later.
func (a *Agent) Serve(ctx context.Context, selector string) error {
	selector = strings.ToLower(selector)
	all, err := await(ctx, a, func() (*[]*description, error) {
		if all := a.wanted(selector); len(all) > 0 {
			return &all, nil
		}
		return nil, nil
	})
	if err != nil {
		return fmt.Errorf("the metadata servers have not registered the target on this host: %w", err)
	}
	if err := a.openEach(ctx, *all); err != nil {
		return err
	}
	if err := a.admit(ctx, selector); err != nil {
		return err
	}
	a.actSoon()
	a.hangUp(selector, nil)
	_, err = await(ctx, a, func() (*struct{}, error) {
		if ready, err := a.failure(selector); !ready {
			return nil, err
		}
		return &struct{}{}, nil
	})
	return err
}

// admit lets the selected targets be served, unless ctx has ended. It replaces the admissions of
// single targets, which must not outlast that of their address.
func (a *Agent) admit(ctx context.Context, selector string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	a.dismiss(selector)
	a.moving.admitted[selector] = true
	a.pauseLocked(selector, false)
	for _, e := range a.selected(selector) {
		if !e.ending {
			e.quiet = ""
		}
	}
	return nil
}

// dismiss withdraws the admissions of a selector and of its targets. The caller holds Agent.mu.
func (a *Agent) dismiss(selector string) {
	delete(a.moving.admitted, selector)
	delete(a.moving.paused, selector)
	for _, e := range a.selected(selector) {
		delete(a.moving.admitted, e.info.Name)
	}
}

// Widen hands a target that was served by its name over to the selector of its address. Serve is
// called next for that selector.
func (a *Agent) Widen(name, address string) {
	name = strings.ToLower(name)
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, set := range []map[string]bool{a.moving.admitted, a.moving.paused} {
		if set[name] {
			set[address] = true
		}
		delete(set, name)
	}
	a.moving.open[address] = append(a.moving.open[address], a.moving.open[name]...)
	delete(a.moving.open, name)
}

// await returns what find finds, looking again with each change. find is called with Agent.mu held.
func await[T any](ctx context.Context, a *Agent, find func() (*T, error)) (*T, error) {
	for {
		a.mu.Lock()
		found, err := find()
		changed := a.moving.changed
		a.mu.Unlock()
		if found != nil || err != nil {
			return found, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// openAll opens the volumes of a target, so that the first login does not wait for them. A volume
// that cannot be opened does not keep the others from being served.
func (a *Agent) openAll(ctx context.Context, d *description) error {
	if d.err != nil || a.cfg.Open == nil || len(d.info.LUNs) == 0 {
		return d.err
	}
	ctx, cancel := context.WithCancel(ctx) // the first volumes stay open while the last ones recover
	defer cancel()
	errs := make([]error, len(d.info.LUNs))
	var all sync.WaitGroup
	for i, l := range d.info.LUNs {
		all.Go(func() { errs[i] = a.cfg.Open(ctx, l.Volume) })
	}
	all.Wait()
	for _, err := range errs {
		if err == nil {
			return nil
		}
	}
	return errors.Join(errs...)
}

// Check returns an error if no initiator can log in to the targets for which Serve has succeeded.
func (a *Agent) Check(selector string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, err := a.failure(selector)
	return err
}

// Quiesce lets the initiators of the selected targets finish their commands, and takes no new ones.
// They are not notified.
func (a *Agent) Quiesce(ctx context.Context, selector string) error {
	selector = strings.ToLower(selector)
	running := a.pause(selector, true)
	errs := make([]error, len(running))
	var all sync.WaitGroup
	for i, info := range running {
		all.Go(func() {
			var open []*os.File
			open, errs[i] = a.serverOf(info.Name).Leave(ctx, info)
			a.keep(selector, open)
		})
	}
	all.Wait()
	return cmp.Or(errs...)
}

// Resume serves the selected targets again after Quiesce. Their initiators log in again.
func (a *Agent) Resume(selector string) {
	selector = strings.ToLower(selector)
	a.cut(selector, false)
	a.actSoon()
	a.hangUp(selector, nil)
}

// Suspend ends the sessions of the selected targets at once, since the node has lost its lease. The
// initiators are not notified. Serve or End are called later.
func (a *Agent) Suspend(selector string) { a.cut(strings.ToLower(selector), true) }

// cut ends the sessions of the selected targets, including those that are ending.
func (a *Agent) cut(selector string, paused bool) {
	a.mu.Lock()
	a.pauseLocked(selector, paused)
	var names []string
	for _, e := range a.selected(selector) {
		if paused || !e.info.Spanning { // Quiesce has left the sessions of a spanning target intact
			names = append(names, e.info.Name)
		}
	}
	a.mu.Unlock()
	for _, name := range names {
		a.keep(selector, a.serverOf(name).Cut(name))
	}
}

// End stops serving the selected targets, and returns when their volumes are closed. By then the
// host has no address of them any more. silence makes the end of a connection inaudible. A
// spanning target stays on standby.
func (a *Agent) End(ctx context.Context, selector string, silence func(*os.File)) error {
	selector = strings.ToLower(selector)
	a.mu.Lock()
	a.dismiss(selector)
	var spanning *description
	for _, e := range a.selected(selector) {
		if !e.info.Spanning {
			e.quiet = selector
		} else if !e.ending && !a.spanning.isActive(e.description) { // an owner that leaves high availability stays active
			spanning = e.description
		}
	}
	a.mu.Unlock()
	a.actSoon()
	if spanning != nil {
		return a.spanning.standBy(ctx, spanning)
	}
	_, err := await(ctx, a, func() (*struct{}, error) {
		if slices.ContainsFunc(a.selected(selector), func(e *servedTarget) bool { return !a.continues(e) }) {
			return nil, nil
		}
		return &struct{}{}, nil
	})
	if err == nil {
		a.hangUp(selector, silence)
	}
	return err
}

// continues reports whether another selector has taken a target over, or it has restarted on
// standby. The caller holds Agent.mu.
func (a *Agent) continues(e *servedTarget) bool {
	return !e.ending && (e.info.Spanning || a.moving.joined && a.admits(&e.info))
}

// keep notes connections that are to be closed later.
func (a *Agent) keep(name string, open []*os.File) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.moving.open[name] = append(a.moving.open[name], open...)
}

// hangUp closes the connections of sessions that have ended. Without silence the initiators notice,
// and log in again.
func (a *Agent) hangUp(name string, silence func(*os.File)) {
	a.mu.Lock()
	open := a.moving.open[name]
	delete(a.moving.open, name)
	a.mu.Unlock()
	for _, file := range open {
		if silence != nil {
			silence(file)
		}
		_ = file.Close()
	}
}

func (a *Agent) hangUpAll() {
	a.mu.Lock()
	names := slices.Collect(maps.Keys(a.moving.open))
	a.mu.Unlock()
	for _, name := range names {
		a.hangUp(name, nil)
	}
}
