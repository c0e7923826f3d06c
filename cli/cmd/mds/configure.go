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
		Use: "configure-mds -r DIR -n ID@IP[:PORT]... [--net-back CIDR]", Short: "Tell a stopped metadata server new addresses, when several move at once",
		Long: `Tell the stopped metadata server in a folder where the cluster's metadata servers are from now on, itself among them. This is for a cluster that moves to another network:
stop all metadata servers, run the same command with all new addresses on each of their machines, and start them again. bs.list of this machine is changed, too; on machines without a
metadata server change it by hand: daemons that run there find the servers again by it.

If the cluster has a back network, the new addresses have to be there. --net-back and --net-front change the networks, in a cluster that does not run; while it runs, use set-config.

If only one moves, and the others run, this is not needed: start it with mdsd -a.`,
		Example: "  pstorage -c pcs1 configure-mds -r /pstorage/pcs1-mds -n 1@10.10.20.1 -n 2@10.10.20.2 -n 3@10.10.20.3\n" +
			"  pstorage -c pcs1 list-services -M    # before: which server has which number",
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd, env, args) },
	}
	cmd.Flags().StringVarP(&o.dir, "repository", "r", "", "`DIR` given to make-mds (default: the only one made on this machine)")
	cmd.Flags().StringArrayVarP(&o.moved, "new", "n", nil, "`ID@IP[:PORT]`: number and new address of a metadata server; repeated for each that moves")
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
			return nil, cmdutil.Usagef("-n %s: must be the number of a metadata server, @ and its address (example: 1@10.10.20.1)", text)
		}
		if to[id] != "" {
			return nil, cmdutil.Usagef("-n %s: metadata server %d has two addresses", text, id)
		}
		if to[id], err = cmdutil.WithPort(address, discovery.DefaultPort); err != nil {
			return nil, err
		}
	}
	if len(to) == 0 {
		return nil, cmdutil.Usagef("which metadata servers move, and where to? -n ID@IP[:PORT] for each")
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
		err = cmdutil.Coded(cmdutil.ExitNotFound, fmt.Errorf("%w (pstorage mds-dump %s shows them)", err, dir))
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
	return env.Show(movedView(all), func(w io.Writer) error {
		for _, m := range movedView(all) {
			if m.Address == m.Before {
				fmt.Fprintf(w, "metadata server %d stays at %s\n", m.ID, m.Address)
				continue
			}
			fmt.Fprintf(w, "metadata server %d: %s, before %s\n", m.ID, m.Address, m.Before)
		}
		_, err := fmt.Fprintf(w, "tell the others the same, then start each: %s\n", host.StartLine(env, "mdsd", dir, now))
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
			return cmdutil.Usagef("-n %d@%s: %w (--net-back changes the network)", n, to[n], err)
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
