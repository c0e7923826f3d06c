package service

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/upgrade"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/cli/systemd"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

const allowPauseHelp = "accept that requests wait while a server restarts, if the cluster has too few metadata servers or replicas to go on without it"

// upgradeVerdict is what upgrade-check prints.
type upgradeVerdict struct {
	Safe    bool   `json:"safe"`
	Version string `json:"version"` // of this program
	// Upgraded says that all daemons have that version. Order lists all of them then.
	Upgraded  bool               `json:"upgraded"`
	Order     []upgrade.Daemon   `json:"order"`
	Obstacles []upgrade.Obstacle `json:"obstacles"`
}

func UpgradeCheckCommand(env *cmdutil.Env) *cobra.Command {
	var wait time.Duration
	var allowPause bool
	cmd := &cobra.Command{
		Use: "upgrade-check [--wait TIME]", Short: "Say whether the cluster can spare a daemon now, and in which order to upgrade",
		Long: `Say whether one daemon can be stopped now: a majority of the metadata servers would stay up, every chunk has all of its replicas, and no host is restarting a daemon. List the daemons that do not have this program's version, in the order of an upgrade: metadata servers with the leader last, chunk servers, front ends.

It changes nothing, so two hosts can get a yes at the same time. restart-services takes a lock, and restarts a host's daemons by the same rules.

Exit codes:
  0  a daemon can be stopped
  4  not now, or no metadata server answers
  5  not without a pause, however long you wait: see --allow-pause`,
		Example: "  pstorage -c pcs1 upgrade-check\n  pstorage -c pcs1 upgrade-check --wait 10m && systemctl restart pstorage-mdsd",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if wait < 0 {
				return cmdutil.Usagef("--wait %v: a time cannot be negative", wait)
			}
			return withCluster(env, func(c upgrade.Cluster) error {
				v, err := awaitVerdict(cmd.Context(), env, c, allowPause, wait)
				if err != nil {
					return env.Admin().Explain("state of the cluster", err)
				}
				return errors.Join(v.err(), env.Show(v, v.write))
			})
		},
	}
	cmd.Flags().DurationVar(&wait, "wait", 0, "wait at most `TIME` until a daemon can be stopped")
	cmd.Flags().BoolVar(&allowPause, "allow-pause", false, allowPauseHelp)
	return cmd
}

// withCluster calls f with the way to the cluster.
func withCluster(env *cmdutil.Env, f func(upgrade.Cluster) error) error {
	conn, err := env.Admin().Conn()
	if err != nil {
		return err
	}
	c := upgrade.Cluster{Meta: conn.Meta, Answers: env.Answers, CallTime: env.Timeout}
	if conn.Client != nil {
		c.Daemons = metapb.NewDaemonsClient(conn.Client)
		// Without this machine's certificate, a closed cluster would report an intruder.
		c.Answers = func(ctx context.Context, address string) bool {
			_, err := client.Ask(ctx, address, client.WithNode(env.Layout()))
			return err == nil
		}
	}
	return f(c)
}

// awaitVerdict asks until nothing is left that passes with time, or the time is up.
func awaitVerdict(ctx context.Context, env *cmdutil.Env, c upgrade.Cluster, allowPause bool, wait time.Duration) (upgradeVerdict, error) {
	end, said := time.Now().Add(wait), ""
	for {
		s, err := c.Read(ctx)
		var v upgradeVerdict
		if err == nil {
			v, err = verdictOn(ctx, c, s, allowPause)
		}
		passes := upgrade.Unreachable(err) || err == nil && cmdutil.ExitCode(v.err()) == cmdutil.ExitUnreachable
		if !passes || time.Until(end) <= 0 {
			return v, err
		}
		if reason := upgrade.Describe(v.Obstacles); reason != said && err == nil {
			fmt.Fprintf(env.Err, "%s; waiting\n", reason)
			said = reason
		}
		if !upgrade.Sleep(ctx, min(s.Interval(), time.Until(end))) {
			return v, err
		}
	}
}

// verdictOn judges for all daemons that are still to be upgraded, so that the administrator learns
// of a pause before the first one is stopped.
func verdictOn(ctx context.Context, c upgrade.Cluster, s upgrade.State, allowPause bool) (v upgradeVerdict, err error) {
	v = upgradeVerdict{Version: cmdutil.Version, Order: s.Order(cmdutil.Version)}
	if v.Upgraded = len(v.Order) == 0; v.Upgraded {
		v.Order = s.All()
	}
	var kinds []upgrade.Kind
	for _, d := range v.Order {
		if !allowPause {
			kinds = append(kinds, d.Kind)
		}
	}
	if slices.Contains(kinds, upgrade.ChunkServer) {
		s.Volumes, err = c.Volumes(ctx)
	}
	v.Obstacles = append([]upgrade.Obstacle{}, s.Obstacles(kinds...)...)
	v.Safe = len(v.Obstacles) == 0
	return v, err
}

// err returns the verdict as an exit code.
func (v upgradeVerdict) err() error {
	switch {
	case v.Safe:
		return nil
	case len(upgrade.Passing(v.Obstacles)) == len(v.Obstacles):
		return cmdutil.Coded(cmdutil.ExitUnreachable, cmdutil.ErrPrinted)
	}
	return cmdutil.Coded(cmdutil.ExitRefused, cmdutil.ErrPrinted)
}

// mostListed is how many daemons upgrade-check lists for people.
const mostListed = 20

func (v upgradeVerdict) write(w io.Writer) error {
	if v.Upgraded {
		fmt.Fprintf(w, "All daemons have version %s. The order for the next upgrade:\n", v.Version)
	} else {
		fmt.Fprintf(w, "To be upgraded to version %s, in this order:\n", v.Version)
	}
	var rows [][]string
	for i, d := range v.Order[:min(len(v.Order), mostListed)] {
		id := "-"
		if d.ID != 0 {
			id = strconv.FormatUint(d.ID, 10)
		}
		rows = append(rows, []string{strconv.Itoa(i + 1), string(d.Kind), id, d.Host, d.Version})
	}
	if err := print.Table(w, []string{">STEP", "DAEMON", ">ID", "HOST", "VERSION"}, rows); err != nil {
		return err
	}
	if more := len(v.Order) - mostListed; more > 0 {
		fmt.Fprintf(w, "and %d more (--json lists all)\n", more)
	}
	lines := []string{map[int]string{
		cmdutil.ExitOK:          "One daemon can be stopped now.",
		cmdutil.ExitUnreachable: "Stop no daemon now:",
		cmdutil.ExitRefused:     "The cluster cannot be upgraded without a pause (--allow-pause accepts that):",
	}[cmdutil.ExitCode(v.err())]}
	for _, o := range v.Obstacles {
		lines = append(lines, "  "+o.What)
	}
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	return err
}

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
		RunE: func(cmd *cobra.Command, _ []string) error {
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
			return cmdutil.WithSignals(cmd, func(ctx context.Context) error { return restartServices(ctx, env, r) })
		},
	}
	cmd.Flags().BoolVar(&r.frontEnds, "front-ends", false, "restart targetd too; its clients have to connect again")
	cmd.Flags().BoolVar(&r.allowPause, "allow-pause", false, allowPauseHelp)
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "only list the daemons that run an old program")
	cmd.Flags().DurationVar(&r.wait, "wait", 0, "give up after `TIME` (default: never)")
	return cmd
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
	return env.Show(all, func(io.Writer) error { return nil })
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
