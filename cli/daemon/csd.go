package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cs"
	"pstorage/cs/store"
)

type csOptions struct {
	dir, address, metrics string
	given                 host.CSPlace
	removed               removedExit
}

// CSCommand returns `pstorage csd`.
func CSCommand(env *cmdutil.Env) *cobra.Command {
	var o csOptions
	cmd := &cobra.Command{
		Use: "csd -r DIR", Short: "Run a chunk server",
		Long: `Run the chunk server made in a folder with make-cs, until SIGTERM.

The address given with -a is remembered. Where this machine has other addresses than before, the server follows, if it is clear which one is in the place of the old one; else it says so, and needs -a.`,
		Example: "  pstorage -c pcs1 csd -r /pstorage/pcs1-cs\n  pstorage -c pcs1 csd -r /pstorage/pcs1-cs --metrics 127.0.0.1:9101",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, args []string) error { return o.run(cmd, env, args) },
	}
	cmd.Flags().StringVarP(&o.dir, "repository", "r", "", "`DIR` given to make-cs (default: the only one made on this machine)")
	cmd.Flags().StringVarP(&o.address, "address", "a", "", "`HOST:PORT` instead of the one before, remembered")
	cmd.Flags().StringVar(&o.given.Host, "host", "", "`NAME` of the machine for failure domains, remembered; auto: what the machine is called")
	cmd.Flags().StringVar(&o.given.Location, "location", "", "`ROOM.ROW.RACK`, remembered; auto: what /etc/pstorage/location says")
	o.removed.add(cmd)
	cmdutil.MetricsFlag(cmd, &o.metrics)
	env.DaemonFlags(cmd)
	return cmd
}

func (o *csOptions) run(cmd *cobra.Command, env *cmdutil.Env, _ []string) error {
	dir, err := host.OwnDir(env, o.dir, "cs")
	if err != nil {
		return err
	}
	env.Closed = func() (bool, error) { return cs.IsClosed(dir), nil }
	mds, err := env.Admin().Addresses()
	if err != nil {
		return err
	}
	now, err := host.AddressNow(cmd.Context(), env, dir, o.address, mds)
	if err != nil {
		return err
	}
	if err := env.CheckAddresses(now); err != nil {
		return err
	}
	cluster, _ := host.ClusterOf(dir, "cs")
	d := Process{Env: env, Cluster: cluster, Name: dir, Lock: filepath.Join(dir, host.LockName), Services: 1, Metrics: o.metrics}
	err = d.Run(cmd, func(ctx context.Context, h Runtime) (*Service, error) {
		where, err := host.ApplyPlace(env, dir, o.given)
		if err != nil {
			return nil, err
		}
		r, err := startCS(ctx, env, h, cs.Config{Dir: dir, MDS: mds, Address: now, FailureDomain: where})
		if err == nil && o.address != "" {
			if err := (host.SavedAddress{Address: o.address}).Save(dir); err != nil {
				h.Logger.Warn("the address cannot be remembered: give it again with -a at the next start", "error", err)
			}
		}
		if err == nil && o.address == "" {
			r.moved = readdressed(ctx, now, func() (string, error) { return host.AddressNow(ctx, env, dir, "", mds) })
		}
		return r, err
	})
	if errors.Is(err, cs.ErrRemoved) {
		err = errors.Join(err, host.Retire(cmd.Context(), env, cluster, dir))
	}
	return o.removed.mark(err)
}

func startCS(ctx context.Context, env *cmdutil.Env, h Runtime, config cs.Config) (*Service, error) {
	config.Networks = (&admin.FollowNetworks{Client: env.Admin(), Log: h.Logger}).Learn
	config.Learned, config.Resolve = env.SaveAddresses(h.Logger), env.Admin().Follow()
	config.Logger, config.Registry, config.InsecureNetwork, config.Version = h.Logger, h.Registry, env.Insecure, cmdutil.Version
	config.Connected = h.attend
	if id, err := cs.LoadIdentity(config.Dir); err == nil { // else Start says what is wrong
		h.self.Daemon.Number = uint64(id.Server)
	}
	config.Disks = h.disks
	told := false
	config.Replaying = func(done, total int64) {
		told = true
		h.notify(startingState(views.Replay{Done: uint64(done), Total: uint64(total)}.String()))
	}
	server, err := cs.Start(ctx, config)
	if told {
		h.notify(startedState)
	}
	if err != nil {
		return nil, fmt.Errorf("chunk server in %s: %w", config.Dir, ExplainJournal(config.Dir, err))
	}
	return &Service{Urls: []string{fmt.Sprintf("cs %d %s", server.ID(), server.Addr())}, Close: server.Close,
		Busy: whileSyncing(server.Failed()), Failed: server.Failed()}, nil
}

// ExplainJournal says what to do about a journal that cannot be used.
func ExplainJournal(dir string, err error) error {
	switch {
	case errors.Is(err, store.ErrJournal):
		return fmt.Errorf("%w\nbring its disk back, or give the journal up: pstorage configure-cs -r %s -d --force", err, dir)
	case errors.Is(err, store.ErrJournalBusy):
		return fmt.Errorf("%w\nkeep the journal: it may be all that has some writes. Mend this (where space is short, make room), and start again", err)
	case errors.Is(err, store.ErrHasJournal), errors.Is(err, fs.ErrExist):
		return cmdutil.Coded(cmdutil.ExitRefused, err)
	}
	return err
}
