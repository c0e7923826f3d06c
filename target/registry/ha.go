package registry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"pstorage/meta/retry"
)

// ErrElsewhere is the error of a login to a target that another node is about to serve, or that
// this node may serve again soon. Initiators try again.
var ErrElsewhere = errors.New("the target is moving to or from another node")

// moving says which targets may be served while the node takes part in high availability. Agent.mu
// guards it.
type moving struct {
	joined   bool                  // otherwise each target that is registered here is served
	admitted map[string]bool       // by name
	open     map[string][]*os.File // connections of ended sessions, which are silent
	changed  chan struct{}         // closed when a served target or a description has changed
}

// admits reports whether a target may be served. The caller holds Agent.mu.
func (a *Agent) admits(name string) bool { return !a.moving.joined || a.moving.admitted[name] }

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
			a.moving.admitted[name] = !e.ending
		}
	}
	a.moving.joined = joined
	a.wakeUp()
}

// Serve serves a target that is registered on this node, and returns when initiators can log in.
// Its volumes are open then. The host may get the target's addresses later.
func (a *Agent) Serve(ctx context.Context, name string) error {
	name = strings.ToLower(name)
	d, err := await(ctx, a, func() (*description, error) { return a.want[name], nil })
	if err != nil {
		return fmt.Errorf("the metadata servers have not registered the target on this host: %w", err)
	}
	if d.err != nil {
		return d.err
	}
	if err := a.openAll(ctx, d); err != nil {
		return err
	}
	a.mu.Lock()
	if err := ctx.Err(); err != nil {
		a.mu.Unlock()
		return err
	}
	a.moving.admitted[name] = true
	if e := a.served[name]; e != nil {
		e.paused = false
	}
	a.mu.Unlock()
	a.actSoon()
	a.hangUp(name, nil)
	_, err = await(ctx, a, func() (*servedTarget, error) {
		e := a.served[name]
		if e == nil || e.ending || e.bound == 0 && e.failure == "" {
			return nil, nil
		}
		if e.bound == 0 {
			return nil, errors.New(e.failure)
		}
		return e, nil
	})
	return err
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
	if a.cfg.Open == nil || len(d.info.LUNs) == 0 {
		return nil
	}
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

// Check returns an error if no initiator can log in to a target for which Serve has succeeded.
func (a *Agent) Check(name string) error {
	name = strings.ToLower(name)
	a.mu.Lock()
	defer a.mu.Unlock()
	if d := a.want[name]; d != nil && d.err != nil {
		return d.err
	}
	if e := a.served[name]; e != nil && !e.ending && e.bound == 0 && e.failure != "" {
		return errors.New(e.failure)
	}
	return nil
}

// Quiesce lets the initiators of a target finish their commands, and takes no new ones. They are
// told nothing.
func (a *Agent) Quiesce(ctx context.Context, name string) error {
	name = strings.ToLower(name)
	a.mu.Lock()
	e := a.served[name]
	if e == nil || e.ending {
		a.mu.Unlock()
		return nil
	}
	e.paused = true
	a.mu.Unlock()
	open, err := a.server.Leave(ctx, &e.info)
	a.keep(name, open)
	return err
}

// Resume serves a target again after Quiesce. Its initiators log in again.
func (a *Agent) Resume(name string) {
	name = strings.ToLower(name)
	a.mu.Lock()
	if e := a.served[name]; e != nil {
		e.paused = false
	}
	a.mu.Unlock()
	a.keep(name, a.server.Cut(name))
	a.hangUp(name, nil)
}

// Suspend ends the sessions of a target at once, since the node has lost its lease. The initiators
// are told nothing. Serve or End are called later.
func (a *Agent) Suspend(name string) {
	name = strings.ToLower(name)
	a.mu.Lock()
	if e := a.served[name]; e != nil {
		e.paused = true
	}
	a.mu.Unlock()
	a.keep(name, a.server.Cut(name))
}

// End stops serving a target, and returns when its volumes are closed. By then the host has no
// address of it any more. silence makes the end of a connection inaudible.
func (a *Agent) End(ctx context.Context, name string, silence func(*os.File)) error {
	name = strings.ToLower(name)
	a.mu.Lock()
	delete(a.moving.admitted, name)
	if e := a.served[name]; e != nil {
		e.quiet = true
	}
	a.mu.Unlock()
	a.actSoon()
	_, err := await(ctx, a, func() (*struct{}, error) {
		if a.served[name] != nil {
			return nil, nil
		}
		return &struct{}{}, nil
	})
	if err == nil {
		a.hangUp(name, silence)
	}
	return err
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
