package service

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/upgrade"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/internal/retry"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

const allowPauseHelp = "allow I/O to pause during a restart if the cluster has too few metadata servers or replicas to avoid it"

// upgradeVerdict is what upgrade-check prints.
type upgradeVerdict struct {
	Safe    bool   `json:"safe"`
	Version string `json:"version"` // of this program
	// Upgraded says that all daemons have that version. Order lists all of them then.
	Upgraded  bool               `json:"upgraded"`
	Order     []upgrade.Daemon   `json:"order"`
	Obstacles []upgrade.Obstacle `json:"obstacles"`
}

type upgradeCheckOptions struct {
	wait       time.Duration
	allowPause bool
}

// UpgradeCheckCommand returns `pstorage upgrade-check`.
func UpgradeCheckCommand(env *cmdutil.Env) *cobra.Command {
	var o upgradeCheckOptions
	cmd := &cobra.Command{
		Use: "upgrade-check [--wait TIME]", Short: "Check whether a daemon can be stopped safely for an upgrade",
		Long: `Check whether one daemon can be stopped now. This is safe if the metadata servers would keep their
quorum, every chunk has all its replicas, no host is restarting a daemon, and no daemon or mount is
so old that the new version would refuse it.

The command also lists the daemons whose version differs from its own, in upgrade order: metadata
servers (the leader last), chunk servers, and then front ends.

The check reserves nothing, so it can succeed on two hosts at the same time. In contrast,
restart-services takes a cluster-wide lock and then applies the same rules.

Exit codes:
  0  A daemon can be stopped.
  4  No daemon can be stopped yet, or the metadata servers are unreachable.
  5  Stopping a daemon would pause I/O, and waiting will not help. See --allow-pause.`,
		Example: "  pstorage -c pcs1 upgrade-check\n  pstorage -c pcs1 upgrade-check --wait 10m && systemctl restart pstorage-mdsd",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().DurationVar(&o.wait, "wait", 0, "wait up to `TIME` until a daemon can be stopped")
	cmd.Flags().BoolVar(&o.allowPause, "allow-pause", false, allowPauseHelp)
	return cmd
}

func (o *upgradeCheckOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	if o.wait < 0 {
		return cmdutil.Usagef("--wait %v: must not be negative", o.wait)
	}
	return withCluster(env, func(c upgrade.Cluster) error {
		v, err := awaitVerdict(ctx, env, c, o.allowPause, o.wait)
		if err != nil {
			return env.Admin().Explain("cannot get the cluster status", err)
		}
		return errors.Join(v.err(), env.Show(v, v.write))
	})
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
		if retry.Sleep(ctx, min(s.Interval(), time.Until(end))) != nil {
			return v, err
		}
	}
}

// verdictOn judges for all daemons that are still to be upgraded, so that the administrator learns
// of a pause before the first one is stopped.
func verdictOn(ctx context.Context, c upgrade.Cluster, s upgrade.State, allowPause bool) (v upgradeVerdict, err error) {
	v = upgradeVerdict{Version: cmdutil.Version, Order: slices.Concat(s.Refused(), s.Missed(cmdutil.Version), s.Order(cmdutil.Version))}
	if v.Upgraded = len(v.Order) == 0; v.Upgraded {
		v.Order = s.All()
	}
	var kinds []upgrade.Kind
	for _, d := range v.Order {
		if !allowPause && !d.Down {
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
		return cmdutil.Printed(cmdutil.ExitUnreachable, errors.New(upgrade.Describe(v.Obstacles)))
	}
	return cmdutil.Printed(cmdutil.ExitRefused, errors.New(upgrade.Describe(v.Obstacles)))
}

// maxListed is how many daemons upgrade-check lists for people.
const maxListed = 20

func (v upgradeVerdict) write(w io.Writer) error {
	if v.Upgraded {
		fmt.Fprintf(w, "All daemons run version %s. Use this order for the next upgrade:\n", v.Version)
	} else {
		fmt.Fprintf(w, "Upgrade these daemons to version %s in this order:\n", v.Version)
	}
	var rows [][]string
	for i, d := range v.Order[:min(len(v.Order), maxListed)] {
		id := "-"
		if d.ID != 0 {
			id = strconv.FormatUint(d.ID, 10)
		}
		rows = append(rows, []string{strconv.Itoa(i + 1), string(d.Kind), id, d.Host, d.Version})
	}
	if err := print.Table(w, []string{">STEP", "DAEMON", ">ID", "HOST", "VERSION"}, rows); err != nil {
		return err
	}
	if more := len(v.Order) - maxListed; more > 0 {
		fmt.Fprintf(w, "and %d more (use --json for the full list)\n", more)
	}
	for _, d := range v.Order {
		if d.Down {
			fmt.Fprintf(w, "Metadata server %d is down. The upgrade is incomplete until you start it with version %s, or run \"pstorage rm-mds %[1]d\".\n",
				d.ID, v.Version)
		}
	}
	lines := []string{map[int]string{
		cmdutil.ExitOK:          "One daemon can be stopped now.",
		cmdutil.ExitUnreachable: "Do not stop any daemon now:",
		cmdutil.ExitRefused:     "The cluster cannot be upgraded without pausing I/O (use --allow-pause to proceed anyway):",
	}[cmdutil.ExitCode(v.err())]}
	for _, o := range v.Obstacles {
		lines = append(lines, "  "+o.What)
	}
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	return err
}
