package registry

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"pstorage/meta/targetpb"
	"pstorage/target/internal/san"
)

// servedTarget is a target that is served, or that is ending.
type servedTarget struct {
	*description
	ending  bool
	paused  bool     // its sessions have ended, and nobody can log in (Quiesce, Suspend)
	quiet   string   // the selector of End: its initiators are not told that it ends
	failure string   // of its portals, for the report
	bound   int      // number of portals with a listener
	absent  []string // addresses of the other portals
}

const (
	// drainTimeout is how long initiators may take to finish their commands when a target ends.
	drainTimeout = 5 * time.Second
	// releaseTimeout limits the closing of a volume.
	releaseTimeout = 30 * time.Second
)

// visibleInfo returns the description for initiators. It marks the portals without a listener, so
// that initiators are not sent there. The caller holds Agent.mu.
func (a *Agent) visibleInfo(e *servedTarget) san.Target {
	info := e.info
	if info.Spanning {
		a.spanning.setRole(e.description, &info)
	}
	if len(e.absent) > 0 {
		info.Portals = slices.Clone(info.Portals)
		for i := range info.Portals {
			info.Portals[i].Absent = slices.Contains(e.absent, info.Portals[i].Address)
		}
	}
	return info
}

// refusesLogins reports whether initiators have to try again later. The caller holds Agent.mu.
func (a *Agent) refusesLogins(e *servedTarget) bool {
	if e.info.Spanning {
		return a.spanning.isOutdated(e.description)
	}
	return e.paused
}

// reconcile updates the served targets and the listeners by the last answer.
func (a *Agent) reconcile() {
	if a.ctx.Err() != nil {
		return
	}
	for _, name := range a.update() {
		if err := a.serverOf(name).Changed(a.ctx, name); err != nil && !errors.Is(err, ErrElsewhere) { // a paused target has no sessions to update
			a.log.Error("cannot apply the target's new configuration", "target", name, "error", err)
		}
	}
	a.listen()
}

// update updates the served targets, and returns those whose description has changed. Targets that
// should not run any more begin to end.
func (a *Agent) update() (changed []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, e := range a.served {
		if d := a.want[name]; !e.ending && (d == nil || d.err != nil || !d.info.Spanning && !a.admits(&d.info)) {
			e.ending = true
			a.log.Info("stopping target", "target", name)
			a.wg.Go(func() { a.end(name, e) })
		}
	}
	for name, d := range a.want {
		switch e := a.served[name]; {
		case d.err != nil || !d.info.Spanning && !a.admits(&d.info):
		case e == nil:
			a.served[name] = &servedTarget{description: d, paused: a.isPaused(&d.info)}
			a.log.Info("starting target", "target", name)
		case !e.ending && (e.description != d || d.info.Spanning): // the role is not a part of the description
			e.description = d
			changed = append(changed, name)
		}
	}
	if a.spanning.synced = a.spanning.answered; len(a.spanning.served()) > 0 {
		a.spanning.start()
		a.tellChanged()
	}
	return changed
}

// end ends the sessions of a target and closes its volumes. If commands hang because a volume has
// lost its replicas, it closes the volume by force, which fails them. From then on the volume's
// lease decides who writes.
func (a *Agent) end(name string, e *servedTarget) {
	drained := a.drained(e)
	if a.ctx.Err() != nil {
		return // the server's shutdown ends the sessions, and closing the catalog closes the volumes
	}
	if !drained {
		a.log.Warn("target commands did not finish in time; closing its volumes", "target", name)
	}
	a.releaseAll(e.description, !drained)
	if !drained && !a.drained(e) && a.ctx.Err() == nil {
		a.log.Error("target commands are still running after its volumes were closed", "target", name)
	}
	a.mu.Lock()
	delete(a.served, name)
	a.tellChanged()
	a.mu.Unlock()
	a.log.Info("target stopped", "target", name)
	a.wakeUp()
}

func (a *Agent) drained(e *servedTarget) bool {
	ctx, cancel := context.WithTimeout(a.ctx, drainTimeout)
	defer cancel()
	a.mu.Lock()
	quiet := e.quiet
	a.mu.Unlock()
	if quiet == "" {
		return a.serverOf(e.info.Name).Drain(ctx, &e.info) == nil
	}
	open, err := a.serverOf(e.info.Name).Leave(ctx, &e.info)
	a.keep(quiet, open)
	return err == nil
}

// releaseAll closes a target's volumes concurrently, so that a slow one does not keep the others
// open.
func (a *Agent) releaseAll(d *description, force bool) {
	var all sync.WaitGroup
	for _, l := range d.info.LUNs {
		all.Go(func() { a.release(l.Volume, force) })
	}
	all.Wait()
}

func (a *Agent) release(volume string, force bool) {
	ctx, cancel := context.WithTimeout(a.ctx, releaseTimeout)
	defer cancel()
	if err := a.cfg.Release(ctx, volume, force); err != nil && a.ctx.Err() == nil {
		a.log.Warn("cannot close the volume cleanly", "volume", volume, "error", err)
	}
}

// report lists the served targets, and those that cannot be served.
func (a *Agent) report() (served []*targetpb.Served) {
	a.mu.Lock()
	for name, e := range a.served {
		s := &targetpb.Served{Name: name, Revision: e.revision}
		if !e.ending { // while it ends it is reported as not running, as no initiator can log in
			s.Running, s.Failure = e.bound > 0, e.failure
			if s.Running {
				s.Failure = cmp.Or(s.Failure, lockedOut(&e.info))
			}
			if e.info.Spanning {
				a.spanning.report(e, s)
			}
		}
		served = append(served, s)
	}
	for name, d := range a.want {
		if a.served[name] == nil && d.err != nil {
			served = append(served, &targetpb.Served{Name: name, Revision: d.revision, Failure: d.err.Error()})
		}
	}
	a.mu.Unlock()
	slices.SortFunc(served, func(x, y *targetpb.Served) int { return strings.Compare(x.Name, y.Name) })
	for _, s := range served {
		for _, x := range a.serverOf(s.Name).Sessions(s.Name) {
			s.Sessions = append(s.Sessions, sessionOf(x))
		}
	}
	return served
}

// maxProblem limits the bytes of a session's problem. The leader rejects a report with a long one.
const maxProblem = 250

func sessionOf(x san.Session) *targetpb.Session {
	problem := cmp.Or(x.Failure, x.Problem)
	former := map[uint32]uint64{}
	for number, file := range x.Former {
		former[uint32(number)] = file
	}
	return &targetpb.Session{Initiator: x.Initiator, Address: x.Address, SinceUnix: x.Since.Unix(), Account: x.Account, Portal: x.Portal, Isid: x.ISID[:],
		Problem: strings.ToValidUTF8(problem[:min(len(problem), maxProblem)], ""), LunDown: x.Failure != "", FormerFiles: former}
}
