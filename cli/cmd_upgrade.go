package cli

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

	"pstorage/cli/print"
	"pstorage/cli/systemd"
	"pstorage/cli/upgrade"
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

func (a *app) upgradeCheckCommand() *cobra.Command {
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
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if wait < 0 {
				return usagef("--wait %v: a time cannot be negative", wait)
			}
			return a.withCluster(func(c upgrade.Cluster) error {
				v, err := a.awaitVerdict(cmd.Context(), c, allowPause, wait)
				if err != nil {
					return a.explain("state of the cluster", err)
				}
				return errors.Join(v.err(), a.show(v, v.write))
			})
		},
	}
	cmd.Flags().DurationVar(&wait, "wait", 0, "wait at most `TIME` until a daemon can be stopped")
	cmd.Flags().BoolVar(&allowPause, "allow-pause", false, allowPauseHelp)
	return cmd
}

// withCluster calls f with the way to the cluster.
func (a *app) withCluster(f func(upgrade.Cluster) error) error {
	meta, closer, err := a.connect(a)
	if err != nil {
		return err
	}
	defer closer.Close()
	c := upgrade.Cluster{Meta: meta, Answers: a.answers, CallTime: a.timeout}
	if connection, ok := meta.(*client.Client); ok {
		c.Daemons = metapb.NewDaemonsClient(connection)
		// Without this machine's certificate, a closed cluster would report an intruder.
		c.Answers = func(ctx context.Context, address string) bool {
			_, err := client.Ask(ctx, address, client.WithNode(a.layout()))
			return err == nil
		}
	}
	return f(c)
}

// awaitVerdict asks until nothing is left that passes with time, or the time is up.
func (a *app) awaitVerdict(ctx context.Context, c upgrade.Cluster, allowPause bool, wait time.Duration) (upgradeVerdict, error) {
	end, said := time.Now().Add(wait), ""
	for {
		s, err := c.Read(ctx)
		var v upgradeVerdict
		if err == nil {
			v, err = verdictOn(ctx, c, s, allowPause)
		}
		passes := upgrade.Unreachable(err) || err == nil && exitCode(v.err()) == exitUnreachable
		if !passes || time.Until(end) <= 0 {
			return v, err
		}
		if reason := upgrade.Describe(v.Obstacles); reason != said && err == nil {
			fmt.Fprintf(a.err, "%s; waiting\n", reason)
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
	v = upgradeVerdict{Version: version, Order: s.Order(version)}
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
		return coded(exitUnreachable, errPrinted)
	}
	return coded(exitRefused, errPrinted)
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
		exitOK:          "One daemon can be stopped now.",
		exitUnreachable: "Stop no daemon now:",
		exitRefused:     "The cluster cannot be upgraded without a pause (--allow-pause accepts that):",
	}[exitCode(v.err())]}
	for _, o := range v.Obstacles {
		lines = append(lines, "  "+o.What)
	}
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	return err
}

// restartServices has the flags of restart-services.
type restartServices struct {
	frontEnds, allowPause, dryRun bool
	wait                          time.Duration
}

// restarted is what became of a daemon that ran an old program.
type restarted struct {
	Unit      string `json:"unit"`
	Restarted bool   `json:"restarted"`
	Why       string `json:"why,omitempty"` // it was not
}

func (a *app) restartServicesCommand() *cobra.Command {
	var r restartServices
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
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch err := a.needCluster(); {
			case err != nil:
				return err
			case r.wait < 0:
				return usagef("--wait %v: a time cannot be negative", r.wait)
			case a.prefix() != "" || !systemd.Booted():
				return errors.New("systemd does not run this host's daemons: restart each yourself when upgrade-check allows it")
			case os.Geteuid() != 0:
				return coded(exitRefused, errors.New("only root can restart daemons"))
			}
			return withSignals(cmd, func(ctx context.Context) error { return a.restartServices(ctx, r) })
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

func (a *app) restartServices(ctx context.Context, r restartServices) error {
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
			one := restarted{Unit: d.Unit, Why: r.spares(d, stage.kind, a.cluster)}
			if one.Restarted = one.Why == ""; !one.Restarted {
				a.say("%s keeps its old program: %s", d.Unit, one.Why)
			} else if err := a.restartUnit(ctx, r, stage.kind, d.Unit); err != nil {
				return err
			}
			all = append(all, one)
		}
	}
	if len(all) == 0 {
		a.say("no daemon on this host runs an old program")
	}
	return a.show(all, func(io.Writer) error { return nil })
}

// spares returns why a daemon is not to be restarted, or "".
func (r restartServices) spares(d systemd.Daemon, kind upgrade.Kind, cluster string) string {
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

func (a *app) restartUnit(ctx context.Context, r restartServices, kind upgrade.Kind, unit string) error {
	name, err := os.Hostname()
	if err != nil {
		return err
	}
	return a.withCluster(func(c upgrade.Cluster) error {
		host := upgrade.Host{Cluster: c, Name: name, Version: version, AllowPause: r.allowPause,
			Waiting: func(reason string) { fmt.Fprintf(a.err, "%s waits: %s\n", unit, reason) }}
		err := host.Restart(ctx, kind, func(ctx context.Context) error {
			// It may have been restarted during the wait.
			if still, err := systemd.Outdated(ctx, unit); err != nil || len(still) == 0 {
				return err
			}
			a.say("restarting %s", unit)
			return systemd.Restart(ctx, unit)
		})
		switch {
		case errors.Is(err, upgrade.ErrNotNow):
			return coded(exitUnreachable, fmt.Errorf("%s: %w", unit, err))
		case errors.Is(err, upgrade.ErrWouldPause):
			return coded(exitRefused, fmt.Errorf("%s: %w (--allow-pause accepts that)", unit, err))
		}
		return a.explain(unit, err)
	})
}
