package mds

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/meta"
	"pstorage/meta/discovery"
	"pstorage/meta/networks"
)

type configureOptions struct {
	dir   string
	moved []string
	given networks.Texts
}

// ConfigureCommand returns `pstorage configure-mds`.
func ConfigureCommand(env *cmdutil.Env) *cobra.Command {
	var o configureOptions
	cmd := &cobra.Command{
		Use: "configure-mds -r DIR -n ID@IP[:PORT]... [--net-back CIDR]", Short: "Change the addresses known to a stopped metadata server",
		Long: `Give a stopped metadata server the new addresses of the cluster's metadata servers, including its
own. Use this command when several servers move at once, for example to another network. If only one
server moves while the others keep running, start it with "mdsd -a" instead.

Stop all metadata servers, run the same command with all new addresses on each of their hosts, and
start the servers again. The command also updates the local bs.list. On hosts without a metadata
server, edit bs.list yourself so that their daemons can find the cluster again.

If the cluster has a back network, the new addresses must belong to it. The --net-back and
--net-front flags change the networks of a stopped cluster. For a running cluster, use set-config.`,
		Example: "  pstorage -c pcs1 list-services -M    # note the IDs before you stop the servers\n" +
			"  pstorage -c pcs1 configure-mds -n 1@10.10.20.1 -n 2@10.10.20.2 -n 3@10.10.20.3",
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd, env, args) },
	}
	cmd.Flags().StringVarP(&o.dir, "repository", "r", "", "metadata server's `DIR` (default: the only one on this host)")
	cmd.Flags().StringArrayVarP(&o.moved, "new", "n", nil, "server ID and new address as `ID@IP[:PORT]`; repeat for each server that moves")
	host.NetFlags(cmd, &o.given)
	return cmd
}

func (o *configureOptions) run(cmd *cobra.Command, env *cmdutil.Env, _ []string) error {
	to, err := parseMoved(o.moved)
	if onlyNetworks := len(o.moved) == 0 && host.ChangeNetworks(cmd, o.given, &networks.Texts{}); err != nil && !onlyNetworks {
		return err
	}
	if o.dir, err = host.OwnDir(env, o.dir, "mds"); err != nil {
		return err
	}
	return configureMDS(env, o.dir, to, func(t *networks.Texts) bool { return host.ChangeNetworks(cmd, o.given, t) })
}

// parseMoved parses ID@IP[:PORT].
func parseMoved(moved []string) (map[uint64]string, error) {
	to := map[uint64]string{}
	for _, text := range moved {
		number, address, found := strings.Cut(text, "@")
		id, err := strconv.ParseUint(number, 10, 64)
		if !found || err != nil || id == 0 {
			return nil, cmdutil.Usagef("-n %s: must be ID@IP[:PORT], such as 1@10.10.20.1", text)
		}
		if to[id] != "" {
			return nil, cmdutil.Usagef("-n %s: metadata server %d is specified more than once", text, id)
		}
		if to[id], err = cmdutil.WithPort(address, discovery.DefaultPort); err != nil {
			return nil, err
		}
	}
	if len(to) == 0 {
		return nil, cmdutil.Usagef("no new addresses specified; use -n ID@IP[:PORT] for each metadata server that moves")
	}
	return to, nil
}

// configureMDS gives a stopped metadata server new addresses. change changes the cluster's
// networks, and reports whether it did.
func configureMDS(env *cmdutil.Env, dir string, to map[uint64]string, change func(*networks.Texts) bool) error {
	cluster, err := meta.ClusterOf(dir)
	if err != nil {
		return err
	}
	env.Cluster = cluster
	t, err := meta.NetworksOf(dir)
	if err != nil {
		return err
	}
	changed := change(&t)
	if err := checkMoved(t, to); err != nil {
		return err
	}
	all, err := meta.Readdress(dir, to)
	if errors.Is(err, meta.ErrUnknownNumber) {
		err = cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("%w (run \"pstorage mds-dump %s\" to list the IDs)", err, dir))
	}
	if err != nil {
		return fmt.Errorf("metadata server in %s: %w", dir, err)
	}
	if changed {
		if err := errors.Join(meta.GiveNetworks(dir, t), env.Admin().SaveNetworks(t)); err != nil {
			return err
		}
	}
	if err := host.ReaddressBootstrap(env, slices.Collect(maps.Values(all))); err != nil {
		return err
	}
	now, err := meta.AddressOf(dir)
	if err != nil {
		return err
	}
	if err := host.SelectAddress(env.Layout(), now); err != nil {
		return err
	}
	return env.Show(movedView(all), func(w io.Writer) error {
		for _, m := range movedView(all) {
			if m.Address == m.Before {
				fmt.Fprintf(w, "metadata server %d remains at %s\n", m.ID, m.Address)
				continue
			}
			fmt.Fprintf(w, "metadata server %d is now at %s (previously %s)\n", m.ID, m.Address, m.Before)
		}
		_, err := fmt.Fprintf(w, "run the same command for the other metadata servers, then start each one: %s\n", host.StartLine(env, "mdsd", dir, now))
		return err
	})
}

// checkMoved refuses new addresses outside the back network.
func checkMoved(t networks.Texts, to map[uint64]string) error {
	here, err := admin.ParseNetworks(t)
	if err != nil {
		return err
	}
	for _, n := range slices.Sorted(maps.Keys(to)) {
		if err := here.CheckBack(to[n]); err != nil {
			return cmdutil.Usagef("-n %d@%s: %w (use --net-back to change the network)", n, to[n], err)
		}
	}
	return nil
}

// movedMDS is a metadata server with its old and its new address.
type movedMDS struct {
	ID      uint64 `json:"id"`
	Address string `json:"address"`
	Before  string `json:"before"`
}

func movedView(all map[uint64]meta.Relocation) (out []movedMDS) {
	for _, n := range slices.Sorted(maps.Keys(all)) {
		out = append(out, movedMDS{n, all[n].To, all[n].From})
	}
	return out
}
