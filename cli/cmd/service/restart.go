package service

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/upgrade"
	"pstorage/cli/cmdutil"
	"pstorage/cli/systemd"
)

// restartOptions has the flags of restart-services.
type restartOptions struct {
	frontEnds, allowPause, dryRun bool
	wait                          time.Duration
}

// restarted is what became of a daemon that ran an old program.
type restarted struct {
	Unit      string `json:"unit"`
	Restarted bool   `json:"restarted"`
	Why       string `json:"why,omitempty"` // it was not
}

// RestartServicesCommand returns `pstorage restart-services`.
func RestartServicesCommand(env *cmdutil.Env) *cobra.Command {
	var r restartOptions
	cmd := &cobra.Command{
		Use: "restart-services [--front-ends]", Short: "Restart this host's daemons after an upgrade, each when the cluster can spare it",
		Long: `Restart the daemons that systemd runs on this host with a program that has been replaced. The packages do this by themselves, in the unit pstorage-upgrade.

Each daemon waits until upgrade-check would say yes, and until all daemons of the kinds before it have the new version, on all hosts. One daemon in the whole cluster restarts at a time, so this may run on all hosts at once. It needs root, and a host with the role admin.

Front ends are restarted only with --front-ends: iSCSI initiators and disks made by "nbd map" connect again by themselves, but other NBD clients may not. Mounts keep their program until they are mounted again.

Exit codes:
  0  done
  4  the time of --wait is up
  5  a restart would make requests pause: see --allow-pause`,
		Example: "  pstorage -c pcs1 restart-services\n  pstorage -c pcs1 restart-services --front-ends --wait 10m",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, args []string) error { return r.run(cmd, env, args) },
	}
	cmd.Flags().BoolVar(&r.frontEnds, "front-ends", false, "restart targetd too; its clients have to connect again")
	cmd.Flags().BoolVar(&r.allowPause, "allow-pause", false, allowPauseHelp)
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "only list the daemons that run an old program")
	cmd.Flags().DurationVar(&r.wait, "wait", 0, "give up after `TIME` (default: never)")
	return cmd
}

func (r *restartOptions) run(cmd *cobra.Command, env *cmdutil.Env, _ []string) error {
	switch err := env.NeedCluster(); {
	case err != nil:
		return err
	case r.wait < 0:
		return cmdutil.Usagef("--wait %v: a time cannot be negative", r.wait)
	case env.Root() != "" || !systemd.Booted():
		return errors.New("systemd does not run this host's daemons: restart each yourself when upgrade-check allows it")
	case os.Geteuid() != 0:
		return cmdutil.Coded(cmdutil.ExitRefused, errors.New("only root can restart daemons"))
	}
	return cmdutil.WithSignals(cmd, func(ctx context.Context) error { return restartServices(ctx, env, *r) })
}

// upgradeStages has the units of each kind of daemon, in the order of an upgrade.
var upgradeStages = []struct {
	kind  upgrade.Kind
	units string
}{
	{upgrade.MetadataServer, systemd.MetadataServer},
	{upgrade.ChunkServer, systemd.EachChunkServer},
	{upgrade.ChunkServer, systemd.Hotplug},
	{upgrade.FrontEnd, systemd.FrontEnds},
}

func restartServices(ctx context.Context, env *cmdutil.Env, r restartOptions) error {
	if r.wait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.wait)
		defer cancel()
	}
	all := []restarted{}
	for _, stage := range upgradeStages {
		daemons, err := systemd.Outdated(context.WithoutCancel(ctx), stage.units)
		if err != nil {
			return err
		}
		for _, d := range daemons {
			one := restarted{Unit: d.Unit, Why: r.spares(d, stage.kind, env.Cluster)}
			if one.Restarted = one.Why == ""; !one.Restarted {
				env.Say("%s keeps its old program: %s", d.Unit, one.Why)
			} else if err := restartUnit(ctx, env, r, stage.kind, d.Unit); err != nil {
				return err
			}
			all = append(all, one)
		}
	}
	if len(all) == 0 {
		env.Say("no daemon on this host runs an old program")
	}
	return env.ShowJSON(all, nil)
}

// spares returns why a daemon is not to be restarted, or "".
func (r restartOptions) spares(d systemd.Daemon, kind upgrade.Kind, cluster string) string {
	switch {
	case r.dryRun:
		return "this is a dry run"
	case d.Cluster != cluster && d.Unit != systemd.Hotplug: // that one serves no data, and is given no -c
		return fmt.Sprintf("it was started with -c %q; run restart-services for that cluster", d.Cluster)
	case kind == upgrade.FrontEnd && !r.frontEnds:
		return fmt.Sprintf("when its clients can connect again, run: pstorage -c %s restart-services --front-ends", cluster)
	}
	return ""
}

func restartUnit(ctx context.Context, env *cmdutil.Env, r restartOptions, kind upgrade.Kind, unit string) error {
	name, err := os.Hostname()
	if err != nil {
		return err
	}
	return withCluster(env, func(c upgrade.Cluster) error {
		host := upgrade.Host{Cluster: c, Name: name, Version: cmdutil.Version, AllowPause: r.allowPause,
			Waiting: func(reason string) { fmt.Fprintf(env.Err, "%s waits: %s\n", unit, reason) }}
		err := host.Restart(ctx, kind, func(ctx context.Context) error {
			// It may have been restarted during the wait.
			if still, err := systemd.Outdated(ctx, unit); err != nil || len(still) == 0 {
				return err
			}
			env.Say("restarting %s", unit)
			return systemd.Restart(ctx, unit)
		})
		switch {
		case errors.Is(err, upgrade.ErrNotNow):
			return cmdutil.Coded(cmdutil.ExitUnreachable, fmt.Errorf("%s: %w", unit, err))
		case errors.Is(err, upgrade.ErrWouldPause):
			return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s: %w (--allow-pause accepts that)", unit, err))
		}
		return env.Admin().Explain(unit, err)
	})
}
