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
	"pstorage/meta/monitoring/daemons"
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
		Long: `Run a chunk server that was created with make-cs. The daemon stays in the foreground until it
receives SIGTERM. Values given with -a, --host and --location are saved for later starts.

If the host's address has changed, the server switches to the new address when the choice is
unambiguous. Otherwise, it exits with an error, and you must specify the address with -a.`,
		Example: "  pstorage -c pcs1 csd -r /pstorage/pcs1-cs\n  pstorage -c pcs1 csd -r /pstorage/pcs1-cs --metrics 127.0.0.1:9101",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, args []string) error { return o.run(cmd, env, args) },
	}
	cmd.Flags().StringVarP(&o.dir, "repository", "r", "", "chunk server's `DIR` (default: the only one on this host)")
	cmd.Flags().StringVarP(&o.address, "address", "a", "", "listen on `HOST:PORT`, and save the address for later starts")
	cmd.Flags().StringVar(&o.given.Host, "host", "", "host `NAME` for failure domains, or \"auto\" to use this host's identity")
	cmd.Flags().StringVar(&o.given.Location, "location", "", "location as `ROOM.ROW.RACK`, or \"auto\" to follow /etc/pstorage/location")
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
	now, err := host.SettleCS(cmd.Context(), env, dir, o.address, mds)
	if err != nil {
		return err
	}
	if err := env.CheckAddresses(now); err != nil {
		return err
	}
	cluster, _ := host.ClusterOf(dir, "cs")
	d := Process{Env: env, Cluster: cluster, Name: dir, Lock: filepath.Join(dir, host.LockName), Services: 1, Metrics: o.metrics, inWritePath: true}
	var refusal error // of the server to start
	err = d.Run(cmd, func(ctx context.Context, h Runtime) (*Service, error) {
		where, err := host.ApplyPlace(env, dir, o.given)
		if err != nil {
			return nil, err
		}
		r, err := startCS(ctx, env, h, cs.Config{Dir: dir, MDS: mds, Address: now, FailureDomain: where})
		refusal = err
		if err == nil && o.address != "" {
			if err := host.MoveCS(env, dir, o.address); err != nil {
				h.Logger.Warn("cannot save the address; specify it with -a again at the next start", "error", err)
			}
		}
		if err == nil && o.address == "" {
			r.moved = readdressed(ctx, now, func() (string, error) { return host.AddressNow(ctx, env, dir, mds) })
		}
		return r, err
	})
	if errors.Is(err, cs.ErrRemoved) {
		err = errors.Join(err, host.Retire(cmd.Context(), env, cluster, dir))
	} else if refusal != nil {
		announceFailure(cmd.Context(), env, daemons.ChunkServer, dir, refusal)
	}
	return o.removed.mark(err)
}

func startCS(ctx context.Context, env *cmdutil.Env, h Runtime, config cs.Config) (*Service, error) {
	config.Networks = (&admin.FollowNetworks{Client: env.Admin(), Log: h.Logger}).Learn
	config.Learned, config.Resolve = env.SaveAddresses(env.Cluster, h.Logger), env.Admin().Follow()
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
	h.watchInodes(ctx, config.Dir)
	h.upkeep.observe(ctx, "write-journal", fmt.Sprintf("check the disk of chunk server %d, and restart that server; flushes are slower until then", server.ID()),
		server.InternalJournalFailure)
	return &Service{Urls: []string{fmt.Sprintf("cs %d %s", server.ID(), server.Addr())}, Close: server.Close,
		Busy: whileSyncing(server.Failed()), Failed: server.Failed()}, nil
}

// ExplainJournal says what to do about a journal or a database that cannot be used.
func ExplainJournal(dir string, err error) error {
	switch {
	case errors.Is(err, store.ErrJournal):
		return fmt.Errorf("%w\nrestore the journal's disk, or discard the journal: pstorage configure-cs -r %s -d --force", err, dir)
	case errors.Is(err, store.ErrJournalBusy):
		return fmt.Errorf("%w\n"+
			"keep the journal, because it may hold the only copy of some writes; fix the problem (for example, free "+
			"some space) and start the server again", err)
	case errors.Is(err, store.ErrFormat) && !errors.Is(err, store.ErrVersion):
		return fmt.Errorf("%w\nrecreate the database from the chunk files: pstorage cs-check %s --repair", err, dir)
	case errors.Is(err, cs.ErrIdentity):
		return fmt.Errorf("%w\nrestore the file from a backup, or replace the chunk server once its replicas are rebuilt", err)
	case errors.Is(err, store.ErrHasJournal), errors.Is(err, fs.ErrExist):
		return cmdutil.Coded(cmdutil.ExitRefused, err)
	}
	return err
}
