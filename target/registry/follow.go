package registry

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/targetpb"
)

const (
	// pollTimeout is how long the metadata servers may wait for a change before they answer. Listeners
	// that have failed are tried again at the same interval.
	pollTimeout = 5 * time.Second
	// callTimeout is how much longer a call may take.
	callTimeout = 10 * time.Second
	// reportInterval is the least time between the starts of two calls, if the first is ended because
	// there is something new to report.
	reportInterval = 200 * time.Millisecond
	// firstPause and lastPause are the shortest and the longest pause between calls that fail.
	firstPause = 100 * time.Millisecond
	lastPause  = 5 * time.Second
)

// errChanged ends a call that waits for a change, because there is something to report.
var errChanged = errors.New("there are changes to report")

// follow calls the metadata servers until Stop.
func (a *Agent) follow() {
	backoff := retry.NewBackoff(firstPause, lastPause)
	for answered := false; a.ctx.Err() == nil; {
		err := a.sync()
		a.reconcile()
		answered = answered || err == nil || errors.Is(err, errRefused)
		if answered && a.servesAll() {
			a.markServing()
		}
		switch {
		case err == nil:
			backoff.Reset()
		case !errors.Is(err, errChanged):
			select {
			case <-a.ctx.Done():
			case <-a.urgent:
			case <-time.After(backoff.NextBackOff()):
			}
		}
	}
}

// servesAll reports whether every target that should and can run accepts logins.
func (a *Agent) servesAll() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, d := range a.want {
		if e := a.served[name]; d.err == nil && (e == nil || a.refusesLogins(e)) {
			return false
		}
	}
	return true
}

// sync reports the served targets, and receives those that should run. It returns errChanged if the
// call was ended because there is more to report.
func (a *Agent) sync() error {
	ctx, cancel := context.WithTimeout(a.ctx, pollTimeout+callTimeout)
	defer cancel()
	call, end := context.WithCancelCause(ctx)
	defer end(nil)
	a.began = time.Now()
	select {
	case <-a.wake:
	default:
	}
	request := a.request()
	lapses := a.spanning.beginSync(request)
	var watch sync.WaitGroup
	watch.Go(func() { a.interrupt(call, end) })
	reply, err := a.cfg.Registry.Sync(call, request)
	end(nil)
	watch.Wait() // later wake-ups are for the next call
	if err != nil && errors.Is(context.Cause(call), errChanged) {
		return errChanged
	}
	a.logReachability(err)
	if err != nil {
		return err
	}
	a.apply(reply, lapses)
	return a.refused(reply.GetRefused())
}

// errRefused means that the metadata servers refuse this node: another live node has its identity
// or its name.
var errRefused = errors.New("this host is not allowed to serve targets")

// refused logs that once, and remembers the place of the other node. While this process runs it
// stays refused: the other node may restart, and must find its targets.
func (a *Agent) refused(by *targetpb.RefusedHost) error {
	if by == nil {
		a.beside = ""
		return nil
	}
	if a.beside == "" {
		a.log.Error("this host "+by.GetWhat(), "advice", by.GetAdvice())
	}
	a.beside = by.GetLive().GetPlace()
	return errRefused
}

// interrupt ends a call when there is something to do, or something new to report, but for that not
// too soon after the call's start.
func (a *Agent) interrupt(call context.Context, end context.CancelCauseFunc) {
	select {
	case <-a.urgent:
		end(errChanged)
		return
	case <-a.wake:
	case <-call.Done():
		return
	}
	t := time.NewTimer(time.Until(a.began.Add(reportInterval)))
	defer t.Stop()
	select {
	case <-a.urgent:
		end(errChanged)
	case <-t.C:
		end(errChanged)
	case <-call.Done(): // the next call reports it
	}
}

// logReachability logs once that the metadata servers do not answer, and once that they do again.
func (a *Agent) logReachability(err error) {
	switch silent := err != nil && a.ctx.Err() == nil; {
	case silent && !a.silent:
		a.log.Warn("target registry unreachable; continuing to serve the current targets", "error", err)
		a.silent = true
	case err == nil && a.silent:
		a.log.Info("target registry reachable again")
		a.silent = false
	}
}

// apply takes over the targets of an answer. lapses is the result of beginSync.
func (a *Agent) apply(reply *targetpb.SyncReply, lapses uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.spanning.answered = lapses; !reply.GetChanged() {
		return
	}
	a.revision = reply.GetRevision()
	before := a.want
	a.want, a.registered = describeAll(reply, &a.cfg), map[string]uint64{}
	for name, d := range a.want {
		if old := before[name]; old != nil && old.owner.host == d.owner.host { // a new leader may not have heard the owner yet
			d.owner.address = cmp.Or(d.owner.address, old.owner.address)
		}
	}
	for _, t := range reply.GetTargets() {
		a.registered[t.GetName()] = t.GetRevision()
	}
	a.tellChanged()
}

// request reports the served targets.
func (a *Agent) request() *targetpb.SyncRequest {
	return &targetpb.SyncRequest{
		Host: a.cfg.Host, HostName: a.cfg.HostName, HostId: a.cfg.HostID, Place: a.cfg.Place, Beside: a.beside,
		Client: a.cfg.Client[:], Incarnation: a.cfg.Incarnation,
		Revision: a.revision, Served: a.report(), WaitMs: uint32(pollTimeout / time.Millisecond),
		AnyVolume: true, Features: uint32(targetpb.Current), Enforced: a.enforced(),
	}
}
