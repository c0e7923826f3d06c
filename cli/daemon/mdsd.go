package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"

	"github.com/spf13/cobra"

	"pstorage/blockstore"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/notify"
	"pstorage/cs/smart"
	"pstorage/meta"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/discovery/zeroconf"
	"pstorage/meta/monitoring/events"
)

// announceMDS announces the metadata server in a directory on its network, so that other machines
// find it.
func announceMDS(dir string) (stop func() error, err error) {
	cluster, nameErr := meta.ClusterOf(dir)
	address, addressErr := meta.AddressOf(dir)
	at, parseErr := netip.ParseAddrPort(address)
	if err := errors.Join(nameErr, addressErr, parseErr); err != nil {
		return nil, err
	}
	announcement, err := zeroconf.Announce(zeroconf.Server{Cluster: cluster, Address: at})
	if err != nil {
		return nil, err
	}
	return announcement.Close, nil
}

// receivers returns those who get a cluster's events from a metadata server on this machine.
func receivers(env *cmdutil.Env, cluster string) events.Receivers {
	return notify.FromFile(filepath.Join(discovery.Paths(env.Root(), cluster).Etc, notify.FileName), cluster)
}

type mdsOptions struct {
	dir, address, metrics string
	announced             bool
	console               consoleOptions
	removed               removedExit
}

// MDSCommand returns `pstorage mdsd`.
func MDSCommand(env *cmdutil.Env) *cobra.Command {
	var o mdsOptions
	cmd := &cobra.Command{
		Use: "mdsd -r DIR [-a HOST[:PORT]]", Short: "Run a metadata server",
		Long: `Run a metadata server that was created with make-mds. The daemon stays in the foreground until it
receives SIGTERM. It also serves the web console, and prints the console's address after "ready".

If the host's address has changed, start the server once with -a. The other metadata servers must be
running so that they can record the new address. If several servers have moved, use configure-mds
instead.`,
		Example: "  pstorage -c pcs1 mdsd -r /pstorage/pcs1-mds\n  pstorage -c pcs1 mdsd -r /pstorage/pcs1-mds -a 10.10.20.2",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, args []string) error { return o.run(cmd, env, args) },
	}
	cmd.Flags().StringVarP(&o.dir, "repository", "r", "", "metadata server's `DIR` (default: the only one on this host)")
	cmd.Flags().StringVarP(&o.address, "address", "a", "", "move the server to `HOST[:PORT]` (default: its current address)")
	cmd.Flags().BoolVar(&o.announced, "zeroconf", false, "announce the cluster name and this server's address on its network")
	o.console.add(cmd)
	o.removed.add(cmd)
	cmdutil.MetricsFlag(cmd, &o.metrics)
	env.DaemonFlags(cmd)
	return cmd
}

func (o *mdsOptions) run(cmd *cobra.Command, env *cmdutil.Env, _ []string) error {
	dir, err := host.OwnDir(env, o.dir, "mds")
	if err = cmp.Or(err, o.console.check()); err != nil {
		return err
	}
	d := Process{Env: env, Cluster: host.ClusterName(dir), Name: dir, Lock: filepath.Join(dir, host.LockName), Services: 1, Metrics: o.metrics, inWritePath: true}
	err = d.Run(cmd, func(ctx context.Context, h Runtime) (*Service, error) {
		if err := host.SettleMDS(ctx, env, dir, o.address, h.Logger); err != nil {
			return nil, err
		}
		machine, _ := host.MachineName(env) // without it, the server is listed under its address
		loaded := extendStart(h.notify, "loading the metadata", diskBlocks)
		server, err := meta.Start(ctx, meta.Config{Dir: dir, Host: machine, HostName: h.self.Daemon.Host, Logger: h.Logger, Registry: h.Registry,
			InsecureNetwork: env.Insecure, Machine: env.Admin().MachineIn(host.ClusterName(dir)), Report: h.self.Write,
			Version: cmdutil.Version, Receivers: receivers(env, host.ClusterName(dir)),
			TakeOver: blockstore.TakeOver(blockstore.Config{Logger: h.Logger}), FillCopy: blockstore.FillCopy(blockstore.Config{Logger: h.Logger}),
			Compactor: blockstore.Compactor(blockstore.Config{Logger: h.Logger})})
		loaded()
		if err != nil {
			return nil, fmt.Errorf("metadata server in %s: %w", dir, host.ExplainMDS(dir, err))
		}
		h.self.State = func() (any, error) { return server.Describe() }
		leader, err := client.New([]string{server.ClientAddr()}, client.WithCluster(host.ClusterName(dir)),
			client.WithLearned(env.SaveAddresses(host.ClusterName(dir), h.Logger)))
		if err != nil {
			return nil, errors.Join(err, server.Close())
		}
		h.self.Daemon.Number = uint64(server.ID())
		h.attend(leader)
		h.disks.Watch(smart.Metadata, server.ID(), dir)
		h.watchInodes(ctx, dir)
		r := &Service{Urls: []string{"mds " + server.ClientAddr()}, Failed: server.Failed(),
			Close: func() error { return errors.Join(leader.Close(), server.Close()) }}
		if at, err := meta.AddressOf(dir); err == nil && o.address == "" {
			r.moved = readdressed(ctx, at, nextOfMDS(discovery.Paths(env.Root(), host.ClusterName(dir)), dir))
		}
		runTasks(env, server, h.Logger, r)
		serveConsole(ctx, env, webConsole{consoleOptions: o.console, server: server, cluster: host.ClusterName(dir),
			flags: []string{"-c", host.ClusterName(dir)}}, h, r)
		if o.announced {
			r.closeFirst(h.upkeep.start("zeroconf", "give the server's network multicast and UDP port 5353, or remove --zeroconf",
				func() (func() error, error) { return announceMDS(dir) }))
		}
		r.Busy = whileSyncing(server.Failed())
		return r, nil
	})
	return o.removed.mark(err)
}
