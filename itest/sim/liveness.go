package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"pstorage/blockstore"
	"pstorage/meta/metapb"
)

const (
	// pauseLimit is the longest pause that guests tolerate.
	pauseLimit = 30 * time.Second
	// livenessOfflineTimeout exceeds every guestLimit, so that a wait for it is noticed.
	livenessOfflineTimeout = 50 * time.Second
	// slowDiskDelay is how long a slow disk may stay in use: clients wait 20 s for one request, and
	// report the server after two such delays at the latest.
	slowDiskDelay = 40 * time.Second
	// clearDelay is how long a condition may outlast its cause.
	clearDelay = time.Minute
	// probeHost is the first number of the machines that use new volumes.
	probeHost = 1000
)

// liveness checks that the cluster keeps serving while the faults outside a healthy core stay. An
// administrator only ends the one justified unlimited wait (liveness_unproven.go).
//
// Each volume has one guest, which runs through the random faults and then through the permanent
// ones. Its requests must complete, and so must snapshots, their deletion, and the creation of
// volumes. The status must then name the permanent faults and nothing else (liveness_status.go).
type liveness struct {
	s      *Sim
	rand   *rand.Rand
	admin  metapb.MetaClient
	guests []*steadyGuest
	broken *casualties
	probes int

	running sync.WaitGroup // guests
	cached  map[*volume]bool
}

// checkLiveness runs in place of the usual workload.
func (s *Sim) checkLiveness() error {
	admin, err := s.metaClient("admin")
	if err != nil {
		return err
	}
	defer admin.Close()
	l := &liveness{s: s, rand: rand.New(rand.NewPCG(s.options.Seed, 11)), admin: admin, cached: map[*volume]bool{}}
	defer l.running.Wait()
	defer s.heal()
	defer s.stop()
	if err := l.setUp(); err != nil {
		return err
	}
	over := make(chan struct{})
	time.AfterFunc(s.options.Time, func() { close(over) })
	s.breakThings(over)
	s.heal()
	within(l.rand, time.Second, longOutage) // recovery may or may not have ended

	l.strike()
	if err := l.serve(); err != nil {
		s.wrong("%v\nthe permanent faults: %v, power failure: %v\n%s", err, l.broken.faults, l.broken.blackout, s.inventory())
	}
	l.broken.repair()
	return l.awaitConditions(&casualties{s: s})
}

// setUp decides which volumes have a write cache, and starts their guests.
func (l *liveness) setUp() error {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	set := map[string]string{"mds.wd.offline_tout": livenessOfflineTimeout.String()}
	if _, err := l.admin.SetConfig(ctx, &metapb.SetConfigRequest{Set: set}); err != nil {
		return err
	}
	for _, v := range l.s.allVolumes() {
		if l.cached[v] = l.rand.IntN(2) == 0; !l.cached[v] {
			uncached := &metapb.Attributes{WriteCache: metapb.WriteCacheOff}
			if _, err := l.admin.SetAttributes(ctx, &metapb.SetAttributesRequest{Path: v.path, Attributes: uncached}); err != nil {
				return err
			}
		}
		l.guests = append(l.guests, l.startGuest(v))
	}
	if l.s.options.Packs {
		l.running.Go(l.s.convertContinuously)
	}
	return nil
}

func (l *liveness) startGuest(v *volume) *steadyGuest {
	g := newSteadyGuest(l.s.newClientHost(len(l.s.clients)+1), v)
	l.s.clients = append(l.s.clients, g.host)
	l.running.Go(g.run)
	return g
}

// strike begins the permanent faults. A guest whose host fails starts on another one, or not at
// all.
func (l *liveness) strike() {
	l.broken = l.s.chooseCasualties(l.rand)
	blackout := l.rand.IntN(4) == 0
	var guests []*steadyGuest
	var failedOver []*volume
	for _, g := range l.guests {
		if !blackout && l.rand.IntN(3) > 0 {
			guests = append(guests, g)
			continue
		}
		l.failHost(g, blackout)
		if l.rand.IntN(4) > 0 {
			failedOver = append(failedOver, g.v)
		}
	}
	if blackout {
		l.broken.cutPower()
	} else {
		l.broken.strike()
	}
	for _, v := range failedOver {
		guests = append(guests, l.startGuest(v))
	}
	l.guests = guests
}

// failHost makes a guest's host lose its lease for good.
func (l *liveness) failHost(g *steadyGuest, blackout bool) {
	g.retired.Store(true)
	name := g.host.name
	if p := g.host.process(); p != nil && (blackout || l.rand.IntN(2) == 0) {
		l.broken.note(name, faultDead)
		p.losePower()
		return
	}
	l.broken.note(name, "is cut off from metadata servers")
	l.broken.impair(name, isMDS, impairment{cut: true})
}

// guestLimit returns how long a guest may pause. If another chunk server fails too, a slow disk may
// hold a replica that its chunk cannot spare. The drop of the other server then costs a bump and a
// repeated write on that disk.
func (l *liveness) guestLimit() time.Duration {
	if l.broken.has(faultSlowDisk) && len(l.broken.servers) > 1 {
		return pauseLimit + 2*longOutage
	}
	return pauseLimit
}

// limit returns how long a volume may take to serve again. After a power failure, a missing server
// may have cached writes that the others have lost.
func (l *liveness) limit(v *volume) time.Duration {
	if l.broken.blackout && l.cached[v] {
		return pauseLimit + livenessOfflineTimeout
	}
	return l.guestLimit()
}

// operationLimit returns how long an administrator's operation may take. Unlike a guest's request,
// it consists of several steps, each of which can meet a slow disk.
func (l *liveness) operationLimit() time.Duration {
	if l.broken.has(faultSlowDisk) {
		return pauseLimit + slowDiskDelay
	}
	return pauseLimit
}

// serve checks the cluster while the permanent faults last.
func (l *liveness) serve() error {
	struck := time.Now()
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	for _, g := range l.guests {
		watching.Go(func() { g.watch(ctx, struck.Add(l.limit(g.v)), l.guestLimit()) })
	}
	if l.broken.blackout {
		watching.Go(func() { l.endUnlimitedWaits(ctx) })
	}
	if err := l.operate(struck); err != nil {
		return err
	}
	time.Sleep(time.Until(struck.Add(livenessOfflineTimeout + pauseLimit)))
	if err := l.operate(time.Time{}); err != nil {
		return err
	}
	if err := l.s.await(clearDelay, "deleted snapshots are merged", l.s.unmerged); err != nil {
		return err
	}
	return l.awaitConditions(l.broken)
}

// operate creates a volume, and takes, reads and deletes a snapshot of each old one.
func (l *liveness) operate(struck time.Time) error {
	if err := l.retry(time.Now().Add(l.operationLimit()), "creating a volume", l.createVolume); err != nil {
		return err
	}
	for v := range l.cached {
		var sn *volumeSnapshot
		steps := []struct {
			name string
			do   func() error
		}{
			{"taking", func() (err error) { sn, err = l.takeSnapshot(v); return err }},
			{"reading", func() error { return l.s.readSnapshot(sn, "") }},
			{"deleting", func() error { return l.deleteSnapshot(sn) }},
		}
		for _, step := range steps {
			deadline := later(struck.Add(l.limit(v)), time.Now().Add(l.operationLimit()))
			if err := l.retry(deadline, step.name+" a snapshot of "+v.path, step.do); err != nil {
				return err
			}
		}
	}
	return nil
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// retry repeats an operation until it succeeds. One that still waits at the deadline is left to end
// with the repair.
func (l *liveness) retry(deadline time.Time, what string, do func() error) error {
	timeout := time.NewTimer(time.Until(deadline))
	defer timeout.Stop()
	last := errors.New("no reply")
	for !l.s.hasFound() {
		result := make(chan error, 1)
		l.running.Go(func() { result <- do() })
		select {
		case <-timeout.C:
			return fmt.Errorf("%s does not complete: %w", what, last)
		case last = <-result:
		}
		if l.s.trace.logf("admin", "%s: %v", what, last); last == nil {
			return nil
		}
		time.Sleep(time.Second)
	}
	return errors.New("there are findings")
}

// createVolume creates a volume, and writes and flushes each of its chunks.
func (l *liveness) createVolume() error {
	ctx, cancel := context.WithTimeout(context.Background(), pauseLimit)
	defer cancel()
	if err := l.s.createVolume(ctx, l.admin, attributes(3, 2)); err != nil {
		return err
	}
	volumes := l.s.allVolumes()
	return l.with(volumes[len(volumes)-1], func(u *user) error {
		if slices.ContainsFunc(u.round(), func(request func()) bool { return !u.succeeds(request) }) {
			return errors.New("a request has failed")
		}
		return nil
	})
}

// takeSnapshot opens the volume first if it has no guest, as the snapshot command does.
func (l *liveness) takeSnapshot(v *volume) (*volumeSnapshot, error) {
	if slices.ContainsFunc(l.guests, func(g *steadyGuest) bool { return g.v == v }) {
		return l.s.takeSnapshot(v)
	}
	var sn *volumeSnapshot
	err := l.with(v, func(*user) (err error) {
		sn, err = l.s.takeSnapshot(v)
		return err
	})
	return sn, err
}

// with opens a volume on a new host in the core, and closes it afterward.
func (l *liveness) with(v *volume, do func(*user) error) error {
	p, err := l.s.newClientHost(probeHost + l.s.next(&l.probes)).begin()
	if err != nil {
		return err
	}
	defer p.end()
	u, err := p.open(v.path, pauseLimit, blockstore.OpenOptions{})
	if err != nil {
		return err
	}
	return errors.Join(do(u), u.dev.Close())
}

func (l *liveness) deleteSnapshot(sn *volumeSnapshot) error {
	ctx, cancel := context.WithTimeout(context.Background(), pauseLimit)
	defer cancel()
	sn.deleted.Store(true)
	_, err := l.admin.DeleteSnapshot(ctx, &metapb.DeleteSnapshotRequest{Id: sn.id})
	return err
}
