package mirror

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/hosts"
)

const (
	faultVolumeSize = 16 << 20
	// A transfer of faultData takes 8 s at faultBandwidth.
	faultData      = 4 << 20
	faultBandwidth = "512K"
	// siteSkew is how far the clocks of site b are ahead in all scenarios.
	siteSkew = 400 * 24 * time.Hour
	// clockJump is the error of a clock that is wrong for a while.
	clockJump = 3 * time.Hour
)

// mirrorFault is a scenario. It ends when the secondary should have the primary's data.
type mirrorFault struct {
	name string
	run  func(*faultSites, context.Context) error
}

// mirrorFaults has groups of scenarios. They mostly wait for timeouts, so each group runs on its
// own pair of sites at the same time as the others.
var mirrorFaults = [][]mirrorFault{{
	{"sender-killed", (*faultSites).killSender},
	{"receiver-killed", (*faultSites).killReceiver},
	{"leaders-in-transfer", (*faultSites).killLeadersInTransfer},
	{"leaders-in-failover", (*faultSites).killLeadersInFailover},
	{"secondary-full-promoted", (*faultSites).promoteFullSecondary},
}, {
	{"secondary-full", (*faultSites).fillSecondary},
	{"clock-jumps", (*faultSites).jumpClocks},
	{"ca-rotation", (*faultSites).rotateAuthorities},
}}

// faultSites is a mirror between two sites of several hosts.
type faultSites struct {
	net                *hosts.Net
	primary, secondary *spreadSite
	random             *rand.Rand
	current            mirrorContents // of the primary
	last               string         // the secondary's snapshot before the current transfer
	drills             int
}

// mirrorFaults checks that replication resumes by itself after faults, with the right data.
func (j *runner) mirrorFaults(ctx context.Context) (string, error) {
	match, err := regexp.Compile(j.Kinds)
	if err != nil {
		return "", err
	}
	programs, err := withClocks(j.Binary, j.Dir, clockJump, siteSkew, siteSkew+clockJump)
	if err != nil {
		return "", err
	}
	var groups sync.WaitGroup
	errs, count := make([]error, len(mirrorFaults)), 0
	for i, group := range mirrorFaults {
		group = slices.DeleteFunc(slices.Clone(group), func(f mirrorFault) bool { return !match.MatchString(f.name) })
		if count += len(group); len(group) > 0 {
			t := &faultSites{random: rand.New(rand.NewPCG(j.Seed, uint64(i)))}
			groups.Go(func() { errs[i] = t.run(ctx, filepath.Join(j.Dir, group[0].name), programs, group) })
		}
	}
	if groups.Wait(); count == 0 {
		return "", fmt.Errorf("no scenario matches %q", j.Kinds)
	}
	return fmt.Sprintf("both sites had the same data after each scenario (%d)", count), errors.Join(errs...)
}

func (t *faultSites) run(ctx context.Context, dir string, programs clockPrograms, faults []mirrorFault) (err error) {
	if t.net, err = hosts.New(2 * (siteHosts + 1)); err != nil {
		return err
	}
	defer t.net.Close()
	a, errA := newSpreadSite(ctx, programs, 0, filepath.Join(dir, "a"), t.net, 0)
	b, errB := newSpreadSite(ctx, programs, siteSkew, filepath.Join(dir, "b"), t.net, siteHosts+1)
	defer func() { err = errors.Join(err, a.close(), b.close()) }()
	if err := errors.Join(errA, errB); err != nil {
		return err
	}
	t.primary, t.secondary = a, b
	if err := t.createMirror(ctx); err != nil {
		return err
	}
	for _, f := range faults {
		if err := t.try(ctx, f); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
	}
	return nil
}

func (t *faultSites) createMirror(ctx context.Context) error {
	if err := errors.Join(t.primary.pair(ctx, &t.secondary.mirrorSite), t.primary.createVolumes(ctx)); err != nil {
		return err
	}
	create := slices.Concat(mirrorVolumes, []string{"--peer", t.secondary.name, "--interval", "1h", "--bwlimit", faultBandwidth})
	return t.primary.do(ctx, mirrorCommand("create", create...), mirrorCommand("sync"))
}

// try runs a scenario, repairs the sites, and compares a clone at the secondary with the model.
func (t *faultSites) try(ctx context.Context, f mirrorFault) error {
	ctx, cancel := context.WithTimeout(ctx, mirrorTimeout)
	defer cancel()
	began := time.Now()
	if err := f.run(t, ctx); err != nil {
		return err
	}
	took := time.Since(began).Round(time.Second)
	t.drills++
	drill := fmt.Sprint("drill", t.drills)
	if err := errors.Join(t.secondary.do(ctx, mirrorCommand("clone", drill)), t.net.Heal(), t.primary.revive(ctx), t.secondary.revive(ctx)); err != nil {
		return err
	}
	if err := t.secondary.holds(drill+"/%s", t.current); err != nil {
		return err
	}
	trial.PrintDetail(fmt.Sprintf("%s: %v", f.name, took))
	return nil
}

// write changes the primary's volumes, and returns the secondary's status before any transfer.
func (t *faultSites) write(ctx context.Context) (m views.Mirror, err error) {
	if t.current, err = t.primary.write(t.current, t.random, faultData); err == nil {
		m, err = t.secondary.status(ctx)
	}
	t.last = m.Snapshot
	return m, err
}

// awaitReceived waits until the secondary has recorded a part of a transfer.
func (t *faultSites) awaitReceived(ctx context.Context, before views.Mirror) error {
	return t.secondary.await(ctx, "the middle of a transfer", func(m views.Mirror) bool {
		return m.ReceivedBytes > before.ReceivedBytes && m.Snapshot == before.Snapshot
	})
}

// beginTransfer returns in the middle of a transfer of new data.
func (t *faultSites) beginTransfer(ctx context.Context) error {
	before, err := t.write(ctx)
	if err := errors.Join(err, t.primary.do(ctx, mirrorCommand("sync", "--no-wait"))); err != nil {
		return err
	}
	return t.awaitReceived(ctx, before)
}

// awaitTransfer waits, without helping, until both sites report the new snapshot and no problem.
func (t *faultSites) awaitTransfer(ctx context.Context) error {
	done := func(m views.Mirror) bool { return m.State == "ok" && m.Snapshot != t.last }
	if err := t.primary.await(ctx, "a new snapshot", done); err != nil {
		return err
	}
	return t.secondary.await(ctx, "a new snapshot", done)
}

// duringTransfer injects a fault in the middle of a transfer, which must then complete.
func (t *faultSites) duringTransfer(ctx context.Context, fault func() error) error {
	if err := t.beginTransfer(ctx); err != nil {
		return err
	}
	if err := fault(); err != nil {
		return err
	}
	return t.awaitTransfer(ctx)
}

func (t *faultSites) killSender(ctx context.Context) error {
	return t.duringTransfer(ctx, func() error {
		host, err := t.primary.sender(ctx)
		return errors.Join(err, t.primary.cutPower(host))
	})
}

func (t *faultSites) killReceiver(ctx context.Context) error {
	return t.duringTransfer(ctx, func() error {
		host, err := t.secondary.receiver()
		return errors.Join(err, t.secondary.cutPower(host))
	})
}

func (t *faultSites) killLeaders(ctx context.Context) error {
	return errors.Join(t.primary.killLeader(ctx), t.secondary.killLeader(ctx))
}

func (t *faultSites) killLeadersInTransfer(ctx context.Context) error {
	return t.duringTransfer(ctx, func() error { return t.killLeaders(ctx) })
}

// killLeadersInFailover changes both leaders while demote sends the last writes, and again as
// promote starts. Neither command may fail.
func (t *faultSites) killLeadersInFailover(ctx context.Context) error {
	before, err := t.write(ctx)
	if err != nil {
		return err
	}
	demoted := make(chan error, 1)
	go func() { demoted <- t.primary.do(ctx, mirrorCommand("demote")) }()
	if err := errors.Join(t.awaitReceived(ctx, before), t.killLeaders(ctx), <-demoted, t.primary.revive(ctx), t.secondary.revive(ctx)); err != nil {
		return err
	}
	if err := errors.Join(t.killLeaders(ctx), t.secondary.do(ctx, mirrorCommand("promote"))); err != nil {
		return err
	}
	t.primary, t.secondary = t.secondary, t.primary
	return errors.Join(t.primary.holds("%s", t.current), t.awaitTransfer(ctx))
}

// blockTransfer fills the secondary during a transfer, and waits until both sites show the reason.
func (t *faultSites) blockTransfer(ctx context.Context) (err error) {
	if err = t.beginTransfer(ctx); err == nil {
		err = t.secondary.fill()
	}
	for _, s := range []*spreadSite{t.primary, t.secondary} {
		if err == nil {
			err = s.await(ctx, "a lack of space", func(m views.Mirror) bool { return m.State == "failed" && strings.Contains(m.Error, "space") })
		}
	}
	return err
}

func (t *faultSites) fillSecondary(ctx context.Context) error {
	if err := t.blockTransfer(ctx); err != nil {
		return err
	}
	return errors.Join(t.secondary.resizeDisk(siteSpace), t.awaitTransfer(ctx))
}

// promoteFullSecondary forces a failover to a site that has no space for the rest of a transfer.
func (t *faultSites) promoteFullSecondary(ctx context.Context) error {
	complete := t.current
	if err := t.blockTransfer(ctx); err != nil {
		return err
	}
	t.primary, t.secondary, t.current = t.secondary, t.primary, complete
	if err := t.primary.do(ctx, mirrorCommand("promote", "--force", "--yes")); err != nil {
		return err
	}
	if err := errors.Join(t.primary.holds("%s", complete), t.primary.resizeDisk(siteSpace)); err != nil {
		return err
	}
	return errors.Join(t.secondary.do(ctx, mirrorCommand("demote"), mirrorCommand("resync", "--yes")), t.awaitTransfer(ctx))
}

// jumpClocks sets the clocks of both sites ahead during a transfer, and corrects them later. The
// primary must not wait for its clock to reach the date of its last snapshot again.
func (t *faultSites) jumpClocks(ctx context.Context) error {
	err := t.duringTransfer(ctx, func() error { return errors.Join(t.primary.reboot(ctx, clockJump), t.secondary.reboot(ctx, clockJump)) })
	if err != nil {
		return err
	}
	if _, err := t.write(ctx); err != nil {
		return err
	}
	return errors.Join(t.secondary.reboot(ctx, 0), t.primary.reboot(ctx, 0), t.awaitTransfer(ctx))
}

// rotateAuthorities replicates throughout a rotation of both CAs, and once more after it.
func (t *faultSites) rotateAuthorities(ctx context.Context) error {
	err := t.duringTransfer(ctx, func() error {
		return errors.Join(t.primary.do(ctx, []string{"rotate-ca"}), t.secondary.do(ctx, []string{"rotate-ca"}))
	})
	for rounds, more := 0, true; more && err == nil; rounds++ {
		a, errA := t.primary.rotating(ctx)
		b, errB := t.secondary.rotating(ctx)
		if more = a || b; !more && rounds == 0 {
			return errors.Join(errors.New("stat shows no CA rotation"), errA, errB)
		}
		_, err = t.write(ctx)
		err = errors.Join(err, errA, errB, t.primary.do(ctx, mirrorCommand("sync")))
	}
	return err
}
