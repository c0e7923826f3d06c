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
		Use: "restart-services [--front-ends]", Short: "Restart this host's daemons safely after an upgrade",
		Long: `Restart the systemd-managed daemons on this host that still run a replaced binary. The packages do
this automatically through the pstorage-upgrade unit. The command must run as root on a host that
has the admin role.

Each restart waits until the conditions of upgrade-check are met, and until all daemons of the
preceding types have been upgraded on every host. Only one daemon in the cluster restarts at a time,
so you can run the command on all hosts at once.

Front ends are restarted only with --front-ends. iSCSI initiators and devices created by "nbd map"
reconnect automatically, but other NBD clients might not. Mounts keep running the old version until
they are remounted.

Exit codes:
  0  The restarts are complete.
  4  The --wait timeout expired.
  5  A restart would pause I/O. See --allow-pause.`,
		Example: "  pstorage -c pcs1 restart-services\n  pstorage -c pcs1 restart-services --front-ends --wait 10m",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, args []string) error { return r.run(cmd, env, args) },
	}
	cmd.Flags().BoolVar(&r.frontEnds, "front-ends", false, "also restart targetd, which forces its clients to reconnect")
	cmd.Flags().BoolVar(&r.allowPause, "allow-pause", false, allowPauseHelp)
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "only list the daemons that run an old version")
	cmd.Flags().DurationVar(&r.wait, "wait", 0, "maximum `TIME` to wait (default: no limit)")
	return cmd
}

func (r *restartOptions) run(cmd *cobra.Command, env *cmdutil.Env, _ []string) error {
	switch err := env.NeedCluster(); {
	case err != nil:
		return err
	case r.wait < 0:
		return cmdutil.Usagef("--wait %v: must not be negative", r.wait)
	case env.Root() != "" || !systemd.Booted():
		return errors.New("this host's daemons are not managed by systemd; restart them manually, running upgrade-check before each one")
	case os.Geteuid() != 0:
		return cmdutil.Coded(cmdutil.ExitRefused, errors.New("this command must run as root to restart daemons"))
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
				env.Say("%s was not restarted: %s", d.Unit, one.Why)
			} else if err := restartUnit(ctx, env, r, stage.kind, d.Unit); err != nil {
				return err
			}
			all = append(all, one)
		}
	}
	if len(all) == 0 {
		env.Say("no daemon on this host runs an old version")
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
		return fmt.Sprintf("its clients would have to reconnect; when that is acceptable, run: pstorage -c %s restart-services --front-ends", cluster)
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
			Waiting: func(reason string) { fmt.Fprintf(env.Err, "waiting to restart %s: %s\n", unit, reason) }}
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
			return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s: %w (use --allow-pause to proceed anyway)", unit, err))
		}
		return env.Admin().Explain(unit, err)
	})
}
