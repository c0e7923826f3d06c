// Package setup has the commands that make a host part of a cluster: init and join.
//
// # DESIGN
//
// Both commands check the host, plan the steps that are still missing (package plan), and run them.
// They keep no progress of their own, and each step can be repeated after it was killed.
//
// Invariants:
//   - Nothing changes before the user has confirmed the plan. A host that is not yet authenticated
//     cannot ask the cluster, so some steps of its plan are conditional. If its disks may hold
//     servers, it authenticates and stores the disk key first, and then plans the rest.
//   - The leader decides which hosts get a metadata server, and when those vote (meta.JoinOptions).
//     Concurrent joins therefore lead to neither two voters nor four.
//   - The directory of a metadata server that has run is never deleted.
package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
	"pstorage/internal/lockfile"
	"pstorage/meta/discovery"
)

// options has the flags that init and join share.
type options struct {
	disks      []string
	metadata   string
	address    string
	skipChecks bool
	disk       provision.Options
	plan       plan.Options

	encrypting bool // the cluster encrypts its disks
}

func (o *options) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&o.disks, "disk", nil, "`DEVICE` or directory for a chunk server; repeat the flag for each disk")
	cmd.Flags().StringVar(&o.metadata, "metadata", "", "`DEVICE` or directory for the metadata server (default: the system disk)")
	cmd.Flags().StringVarP(&o.address, "address", "a", "", "`HOST[:PORT]` of this host for cluster traffic, with the metadata server's port (default: detected)")
	cmd.Flags().BoolVar(&o.skipChecks, "skip-checks", false, "do not check the clock, the ports and the MTU")
	o.disk.AddFlags(cmd)
	o.plan.AddFlags(cmd)
}

// exitTimeout is how long a killed command may keep its lock, because it must finish a flush first.
const exitTimeout = 15 * time.Second

// begin selects the cluster, and checks that this host can be set up for it. Until release is
// called, no other init or join runs on the host.
func (o *options) begin(ctx context.Context, env *cmdutil.Env, cluster string) (release func(), err error) {
	if err := discovery.CheckName(cluster); err != nil {
		return nil, cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	if env.Cluster != "" && env.Cluster != cluster {
		return nil, cmdutil.Usagef("-c specifies cluster %s, not %s; omit -c", env.Cluster, cluster)
	}
	env.Cluster = cluster
	if env.Root() == "" && os.Geteuid() != 0 {
		return nil, admin.Errorf(admin.Refused, `setting up a host requires root; to try pstorage without root, run "pstorage up"`)
	}
	if err := o.checkTargets(); err != nil {
		return nil, err
	}
	if err := host.CheckUnitsAvailable(env); err != nil || o.plan.DryRun {
		return func() {}, err
	}
	dir := discovery.Paths(env.Root(), "").Run
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	var lock *lockfile.Lock
	var failure error
	_, err = plan.AwaitWithin(ctx, exitTimeout, func() (bool, error) {
		lock, failure = lockfile.Take(filepath.Join(dir, "setup.lock"))
		return !errors.Is(failure, lockfile.ErrHeld), nil
	})
	if err := cmp.Or(failure, err); err != nil {
		return nil, fmt.Errorf("another init or join is running on this host: %w", err)
	}
	return lock.Release, nil
}

// checkTargets refuses a disk that is named twice, which would be formatted twice.
func (o *options) checkTargets() error {
	targets := slices.Clone(o.disks)
	if slices.Contains(targets, "") {
		return cmdutil.Usagef("--disk needs a device or a directory")
	}
	if o.metadata != "" {
		targets = append(targets, o.metadata)
	}
	for i, target := range targets {
		if slices.ContainsFunc(targets[:i], func(other string) bool { return host.SameDir(other, target) }) {
			return cmdutil.Usagef("%s is specified twice; each server needs its own device or directory", target)
		}
	}
	return nil
}

// step returns a step that reports no progress.
func step(title string, run func(context.Context) error) plan.Step {
	return plan.Step{Title: title, Run: func(ctx context.Context, _ plan.Progress) error { return run(ctx) }}
}

// onlyIf returns steps that are skipped unless a condition holds when their turn comes.
func onlyIf(condition func() bool, reason string, steps plan.Plan) (guarded plan.Plan) {
	for _, s := range steps {
		run := s.Run
		s.Run = func(ctx context.Context, progress plan.Progress) error {
			if !condition() {
				progress("skipped, because %s", reason)
				return nil
			}
			return run(ctx, progress)
		}
		guarded = append(guarded, s)
	}
	return guarded
}

// joinHA returns the step that adds this host to high availability.
func joinHA(env *cmdutil.Env) plan.Step {
	return step("join high availability", func(ctx context.Context) error {
		if inHA(ctx, env) { // joining again would reset the host's roles and priority
			return nil
		}
		_, err := env.Admin().JoinHA(ctx, admin.JoinHAOptions{})
		return err
	})
}

func inHA(ctx context.Context, env *cmdutil.Env) bool {
	ha, _ := env.Admin().HAStatus(ctx, admin.HANodeRef{}) // JoinHA reports an unreachable cluster
	return slices.ContainsFunc(ha.Nodes, func(n views.HANode) bool { return n.This })
}
