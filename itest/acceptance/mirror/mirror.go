package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/internal/retry"
	"pstorage/itest/harness/hosts"
)

const (
	mirrorLinkRate = "20mbit"
	// The link works for mirrorUptime, and is then cut for mirrorDowntime.
	mirrorUptime   = 4 * time.Second
	mirrorDowntime = 2 * time.Second
	// A transfer may send mirrorOverhead more than its data, plus mirrorResent for each cut.
	mirrorOverhead = 0.1
	mirrorResent   = 2 << 20
)

// mirrorTrial replicates a group of volumes from site a to site b, and back.
type mirrorTrial struct {
	net     *hosts.Net
	a, b    *mirrorSite
	random  *rand.Rand
	current mirrorContents // of the primary
	report  []string
}

// mirror fails over and back between two clusters on a slow link that is cut repeatedly.
func (j *runner) mirror(ctx context.Context) (_ string, err error) {
	t := &mirrorTrial{random: rand.New(rand.NewPCG(j.Seed, 0))}
	if t.net, err = hosts.New(2); err != nil {
		return "", err
	}
	defer t.net.Close()
	if t.a, err = j.newMirrorSite(ctx, "a", t.net.Host(0)); err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, t.a.Stop()) }()
	if t.b, err = j.newMirrorSite(ctx, "b", t.net.Host(1)); err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, t.b.Stop()) }()
	for _, step := range []func(context.Context) error{t.firstCopy, t.disaster, t.plannedFailback, t.unchangedPrimary} {
		if err := step(ctx); err != nil {
			return "", fmt.Errorf("%w (after %q)", err, t.report)
		}
	}
	return strings.Join(t.report, "; "), nil
}

func (t *mirrorTrial) firstCopy(ctx context.Context) (err error) {
	if err := errors.Join(t.a.host.Slow(mirrorLinkRate), t.a.pair(ctx, t.b), t.a.createVolumes(ctx)); err != nil {
		return err
	}
	const data = 48 << 20
	if t.current, err = t.a.write(nil, t.random, data); err != nil {
		return err
	}
	err = t.measure(ctx, "first copy", t.a, data, func() error {
		return errors.Join(t.a.do(ctx, mirrorCommand("create", slices.Concat(mirrorVolumes, []string{"--peer", "b", "--interval", "1h"})...)),
			t.b.await(ctx, "a complete copy", func(m views.Mirror) bool { return m.Lag != nil }))
	})
	if err != nil {
		return err
	}
	if err := t.b.do(ctx, mirrorCommand("clone", "drill")); err != nil {
		return err
	}
	return t.b.holds("drill/%s", t.current)
}

// disaster cuts site a off during a transfer, promotes site b, and brings site a back.
func (t *mirrorTrial) disaster(ctx context.Context) error {
	diverged, err := t.a.write(t.current, t.random, 24<<20)
	if err != nil {
		return err
	}
	if err := t.interruptTransfer(ctx, 16<<20); err != nil { // one volume is complete by then
		return err
	}
	if err := t.b.do(ctx, mirrorCommand("promote", "--force", "--yes")); err != nil {
		return err
	}
	if err := t.b.holds("%s", t.current); err != nil {
		return fmt.Errorf("after the forced failover: %w", err)
	}
	const data = 16 << 20
	if t.current, err = t.b.write(t.current, t.random, data); err != nil {
		return err
	}
	if err := t.rejoin(ctx, "split-brain"); err != nil {
		return err
	}
	err = t.measure(ctx, "failback", t.b, data, func() error {
		return errors.Join(t.a.do(ctx, mirrorCommand("resync", "--yes")), t.b.do(ctx, mirrorCommand("sync")))
	})
	if err != nil {
		return err
	}
	return t.keptDiverged(ctx, diverged)
}

// interruptTransfer starts a transfer, and cuts the link for good when it has sent some bytes.
func (t *mirrorTrial) interruptTransfer(ctx context.Context, after int64) error {
	before, err := t.a.host.Sent()
	if err := errors.Join(err, t.a.do(ctx, mirrorCommand("sync", "--no-wait"))); err != nil {
		return err
	}
	err = t.a.await(ctx, "the middle of a transfer", func(views.Mirror) bool {
		sent, err := t.a.host.Sent()
		return err == nil && sent-before >= after
	})
	return errors.Join(err, t.a.host.Cut(hosts.Both))
}

// rejoin reconnects site a after a forced failover, and demotes it.
func (t *mirrorTrial) rejoin(ctx context.Context, state string) error {
	if err := t.net.Heal(); err != nil {
		return err
	}
	if err := t.a.await(ctx, "two-primaries", func(m views.Mirror) bool { return m.State == "two-primaries" }); err != nil {
		return err
	}
	if err := t.a.do(ctx, mirrorCommand("demote")); err != nil {
		return err
	}
	return t.a.await(ctx, state, func(m views.Mirror) bool { return m.State == state || m.Role == state })
}

// keptDiverged checks that site a still has the data that never reached site b.
func (t *mirrorTrial) keptDiverged(ctx context.Context, want mirrorContents) error {
	for _, volume := range mirrorVolumes {
		out, err := t.a.Run(ctx, "snapshot", "list", volume, "--json")
		var snapshots []views.Snapshot
		if err := errors.Join(err, json.Unmarshal([]byte(out), &snapshots)); err != nil {
			return err
		}
		i := slices.IndexFunc(snapshots, func(s views.Snapshot) bool { return strings.HasPrefix(s.Name, "diverged-") })
		if i < 0 {
			return fmt.Errorf("%s has no snapshot of its diverged data: %s", volume, out)
		}
		if err := t.a.volumeHolds(snapshots[i].At(), volume, want); err != nil {
			return err
		}
	}
	return nil
}

func (t *mirrorTrial) plannedFailback(ctx context.Context) (err error) {
	const data = 12 << 20
	if t.current, err = t.b.write(t.current, t.random, data); err != nil {
		return err
	}
	err = t.measure(ctx, "planned failover", t.b, data, func() error { return t.b.do(ctx, mirrorCommand("demote")) })
	if err != nil {
		return err
	}
	if err := t.a.do(ctx, mirrorCommand("promote")); err != nil {
		return err
	}
	return t.a.holds("%s", t.current)
}

// unchangedPrimary checks that a forced failover without lost writes needs no resync.
func (t *mirrorTrial) unchangedPrimary(ctx context.Context) (err error) {
	if err := errors.Join(t.a.do(ctx, mirrorCommand("sync")), t.a.host.Cut(hosts.Both)); err != nil {
		return err
	}
	if err := t.b.do(ctx, mirrorCommand("promote", "--force", "--yes")); err != nil {
		return err
	}
	const data = 2 << 20
	if t.current, err = t.b.write(t.current, t.random, data); err != nil {
		return err
	}
	err = t.measure(ctx, "failback without divergence", t.b, data, func() error {
		if err := t.rejoin(ctx, "secondary"); err != nil {
			return err
		}
		return t.b.do(ctx, mirrorCommand("sync"))
	})
	if err := errors.Join(err, t.a.do(ctx, mirrorCommand("clone", "drill"))); err != nil {
		return err
	}
	return t.a.holds("drill/%s", t.current)
}

// measure runs a transfer while the link is cut repeatedly, and counts the bytes on the wire.
func (t *mirrorTrial) measure(ctx context.Context, what string, from *mirrorSite, data int64, transfer func() error) error {
	before, err := from.host.Sent()
	if err != nil {
		return err
	}
	began := time.Now()
	cutting, stop := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() {
		defer stop()
		done <- transfer()
	}()
	cuts, cutErr := t.cutRepeatedly(cutting)
	transferErr := <-done
	after, err := from.host.Sent()
	if err := errors.Join(transferErr, cutErr, err); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	sent := after - before
	line := fmt.Sprintf("%s of %s sent %.1f MiB in %v with %d cuts", what, size.Format(uint64(data)), float64(sent)/(1<<20),
		time.Since(began).Round(time.Second), cuts)
	if t.report = append(t.report, line); sent < data || float64(sent) > float64(data)*(1+mirrorOverhead)+float64(cuts+1)*mirrorResent {
		return errors.New(line)
	}
	return nil
}

// cutRepeatedly resets the connections of either site, or drops all frames, until ctx ends.
func (t *mirrorTrial) cutRepeatedly(ctx context.Context) (cuts int, _ error) {
	drop := func() (func() error, error) { return t.net.Heal, t.a.host.Cut(hosts.Both) }
	kinds := []func() (heal func() error, _ error){t.b.host.Reset, t.a.host.Reset, drop}
	for ; retry.Sleep(ctx, mirrorUptime) == nil; cuts++ {
		heal, err := kinds[cuts%len(kinds)]()
		if err != nil {
			return cuts, err
		}
		_ = retry.Sleep(ctx, mirrorDowntime) // the link is healed in any case
		if err := heal(); err != nil {
			return cuts, err
		}
	}
	return cuts, nil
}
