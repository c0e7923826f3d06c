package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"pstorage/cli/daemon"
	"pstorage/meta"
	"pstorage/meta/discovery"
	"pstorage/meta/networks"
	"pstorage/meta/smallfile"
)

func (a *app) configureMDSCommand() *cobra.Command {
	var dir string
	var moved []string
	var given networks.Texts
	cmd := &cobra.Command{
		Use: "configure-mds -r DIR -n ID@IP[:PORT]... [--net-back CIDR]", Short: "Tell a stopped metadata server new addresses, when several move at once",
		Long: `Tell the stopped metadata server in a folder where the cluster's metadata servers are from now on, itself among them. This is for a cluster that moves to another network:
stop all metadata servers, run the same command with all new addresses on each of their machines, and start them again. bs.list of this machine is changed, too; on machines without a
metadata server change it by hand: daemons that run there find the servers again by it.

If the cluster has a back network, the new addresses have to be there. --net-back and --net-front change the networks, in a cluster that does not run; while it runs, use set-config.

If only one moves, and the others run, this is not needed: start it with mdsd -a.`,
		Example: "  pstorage -c pcs1 configure-mds -r /pstorage/pcs1-mds -n 1@10.10.20.1 -n 2@10.10.20.2 -n 3@10.10.20.3\n  pstorage -c pcs1 list-services -M    # before: which server has which number",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			to, err := parseMoved(moved)
			if onlyNetworks := len(moved) == 0 && changeNetworks(cmd, given, &networks.Texts{}); err != nil && !onlyNetworks {
				return err
			}
			if dir, err = a.ownFolder(dir, "mds"); err != nil {
				return err
			}
			return a.configureMDS(dir, to, func(t *networks.Texts) bool { return changeNetworks(cmd, given, t) })
		},
	}
	cmd.Flags().StringVarP(&dir, "repository", "r", "", "`DIR` given to make-mds (default: the only one made on this machine)")
	cmd.Flags().StringArrayVarP(&moved, "new", "n", nil, "`ID@IP[:PORT]`: number and new address of a metadata server; repeated for each that moves")
	netFlags(cmd, &given)
	return cmd
}

// parseMoved parses ID@IP[:PORT].
func parseMoved(moved []string) (map[uint64]string, error) {
	to := map[uint64]string{}
	for _, text := range moved {
		number, address, found := strings.Cut(text, "@")
		id, err := strconv.ParseUint(number, 10, 64)
		if !found || err != nil || id == 0 {
			return nil, usagef("-n %s: must be the number of a metadata server, @ and its address (example: 1@10.10.20.1)", text)
		}
		if to[id] != "" {
			return nil, usagef("-n %s: metadata server %d has two addresses", text, id)
		}
		if to[id], err = withPort(address, discovery.DefaultPort); err != nil {
			return nil, err
		}
	}
	if len(to) == 0 {
		return nil, usagef("which metadata servers move, and where to? -n ID@IP[:PORT] for each")
	}
	return to, nil
}

// configureMDS gives a stopped metadata server new addresses. change changes the cluster's
// networks, and reports whether it did.
func (a *app) configureMDS(dir string, to map[uint64]string, change func(*networks.Texts) bool) error {
	cluster, err := meta.ClusterOf(dir)
	if err != nil {
		return err
	}
	a.cluster = cluster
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
		err = coded(exitNotFound, fmt.Errorf("%w (pstorage mds-dump %s shows them)", err, dir))
	}
	if err != nil {
		return fmt.Errorf("metadata server in %s: %w", dir, err)
	}
	if changed {
		if err := errors.Join(meta.GiveNetworks(dir, t), a.keepNetworks(t)); err != nil {
			return err
		}
	}
	if err := a.readdressBootstrap(slices.Collect(maps.Values(all))); err != nil {
		return err
	}
	now, err := meta.AddressOf(dir)
	if err != nil {
		return err
	}
	return a.show(movedView(all), func(w io.Writer) error {
		for _, m := range movedView(all) {
			if m.Address == m.Before {
				fmt.Fprintf(w, "metadata server %d stays at %s\n", m.ID, m.Address)
				continue
			}
			fmt.Fprintf(w, "metadata server %d: %s, before %s\n", m.ID, m.Address, m.Before)
		}
		_, err := fmt.Fprintf(w, "tell the others the same, then start each: %s\n", a.startLine("mdsd", dir, now))
		return err
	})
}

// checkMoved refuses new addresses outside the back network.
func checkMoved(t networks.Texts, to map[uint64]string) error {
	here, err := parseNetworks(t)
	if err != nil {
		return err
	}
	for _, n := range slices.Sorted(maps.Keys(to)) {
		if err := here.checkBack(to[n]); err != nil {
			return coded(exitUsage, fmt.Errorf("-n %d@%s: %w (--net-back changes the network)", n, to[n], err))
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

// readdressBootstrap replaces old addresses in this machine's bs.list of the cluster, and adds new
// ones that are missing. All other entries stay.
func (a *app) readdressBootstrap(moved []meta.Relocation) error {
	path := a.layout().BootstrapList()
	text, err := smallfile.ReadText(path, smallfile.DefaultLimit)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var lines []string
	for line := range strings.Lines(text) {
		lines = append(lines, readdressLine(strings.TrimRight(line, "\n"), moved))
	}
	if len(lines) > 0 {
		if err := replaceFile(path, strings.Join(lines, "\n")+"\n"); err != nil {
			return err
		}
	}
	var now []string
	for _, m := range moved {
		now = append(now, m.To)
	}
	slices.Sort(now)
	return errors.Join(a.listBootstrap(now), discovery.Forget(a.layout()))
}

// readdressLine replaces the addresses in one line, which may have a comment.
func readdressLine(line string, moved []meta.Relocation) string {
	entries, comment, commented := strings.Cut(line, "#")
	entries = listEntry.ReplaceAllStringFunc(entries, func(entry string) string {
		for _, m := range moved {
			if sameServer(entry, m.From) {
				return m.To
			}
		}
		return entry
	})
	if commented {
		return entries + "#" + comment
	}
	return entries
}

// listEntry matches an entry of bs.list.
var listEntry = regexp.MustCompile(`[^\s,;]+`)

// moveMDS changes the address of the metadata server in a folder permanently, to the one that it
// was started with. With an empty address it changes nothing.
func (a *app) moveMDS(ctx context.Context, dir, address string) error {
	before, err := meta.AddressOf(dir)
	if err != nil || address == "" {
		return err
	}
	if address, err = withPort(address, discovery.DefaultPort); err != nil {
		return err
	}
	if address == before {
		return nil
	}
	if err := daemon.CheckAddress(address, a.insecure || meta.IsClosed(dir)); err != nil {
		return coded(exitUsage, err)
	}
	ctx, cancel := context.WithTimeout(ctx, max(a.timeout, defaultCallTime))
	defer cancel()
	if err := meta.Move(ctx, dir, address); err != nil {
		if errors.Is(err, unix.EADDRNOTAVAIL) {
			return coded(exitUsage, fmt.Errorf("this machine has no address %s: %w", address, err))
		}
		return a.explain("move the metadata server", fmt.Errorf("%w (if others have moved, too: configure-mds)", err))
	}
	a.cluster = cmp.Or(a.cluster, clusterName(dir))
	return a.readdressBootstrap([]meta.Relocation{{From: before, To: address}})
}

func clusterName(dir string) string {
	name, _ := meta.ClusterOf(dir)
	return name
}

// explainMDS tells the administrator what to do if this machine no longer has the metadata server's
// address.
func explainMDS(dir string, err error) error {
	if address, unknown := meta.AddressOf(dir); unknown == nil && errors.Is(err, unix.EADDRNOTAVAIL) {
		return fmt.Errorf("%w: this machine has no address %s any more. Say its new one with -a, if the other metadata servers run, or configure-mds if several have moved", err, address)
	}
	return err
}
