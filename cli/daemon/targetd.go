package daemon

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/blockstore/files"
	"pstorage/cli/cmdutil"
	"pstorage/cli/embedded"
	"pstorage/cli/host"
	"pstorage/internal/lockfile"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/ploop/namespace"
	"pstorage/target"
	"pstorage/target/nbd"
)

type targetOptions struct {
	nbd            NBDFlags
	iscsi          []string
	state, metrics string
	forwardPort    uint16
	spaceTimeout   time.Duration
	cache          CacheOptions
	started        bool
}

// TargetCommand returns the command targetd.
func TargetCommand(env *cmdutil.Env) *cobra.Command {
	var o targetOptions
	cmd := &cobra.Command{
		Use: "targetd", Short: "Serve the cluster's volumes over NBD, iSCSI and vhost-user-blk",
		Long: `Run the NBD and iSCSI front ends until SIGTERM. The daemon serves all volumes at the addresses given
with --nbd and --iscsi. It also serves the iSCSI targets and NVMe subsystems registered on this host
at their own addresses, and the sockets created with "pstorage vhost export". A volume is opened
when a client first uses it.

If the cluster has front networks (net.front), an address can be a network name, or "front" for all
of them, with an optional :PORT. The name stands for this host's address in that network. Such a
cluster allows only front network addresses, loopback addresses and Unix sockets.

The daemon stores its identity in the directory given with -r, which lets it reclaim its volumes
immediately after a restart. After a reboot, or when started from a copy of that directory, it waits
for the existing leases to expire.

With the default directory, the daemon also serves NBD at /run/pstorage/CLUSTER/nbd.sock, unless NBD
is disabled. Local clients are faster there than over TCP. Only the daemon's user may connect to
Unix sockets, unless you set --nbd-socket-group.`,
		Example: "  pstorage -c pcs1 targetd\n  pstorage -c pcs1 targetd --nbd unix:/run/pstorage/nbd.sock --iscsi 127.0.0.1:3260\n" +
			"  pstorage -c pcs1 targetd --iscsi front --insecure-network",
		Args: cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error { return o.announcing(cmd.Context(), env, o.run(cmd, env)) },
	}
	o.nbd.Add(cmd, LocalNBD)
	o.nbd.addExports(cmd)
	cmd.Flags().StringSliceVar(&o.iscsi, "iscsi", []string{"127.0.0.1:3260"},
		"serve each volume as an iSCSI target at `ADDR`, a comma-separated list of HOST:PORT; an empty value disables these targets")
	cmd.Flags().StringVarP(&o.state, "repository", "r", "", "`DIR` that stores the daemon's identity (default: targetd in the "+
		"cluster's state directory)")
	cmd.Flags().Uint16Var(&o.forwardPort, "forward-port", 0, "TCP `PORT` for requests that other hosts forward (default: any free port)")
	cmdutil.RoomFlag(cmd, &o.spaceTimeout)
	o.cache.Add(cmd)
	cmdutil.MetricsFlag(cmd, &o.metrics)
	env.DaemonFlags(cmd)
	return cmd
}

// announcing reports a failed start to the cluster, unless another front end is running.
func (o *targetOptions) announcing(ctx context.Context, env *cmdutil.Env, err error) error {
	if err == nil || o.started {
		return err
	}
	state := o.stateDir(env)
	if _, running := lockfile.Held(filepath.Join(state, host.LockName)); !running {
		announceFailure(ctx, env, daemons.Targets, state, err)
	}
	return err
}

func (o *targetOptions) stateDir(env *cmdutil.Env) string {
	return cmp.Or(o.state, filepath.Join(env.Layout().Lib, "targetd"))
}

func (o *targetOptions) run(cmd *cobra.Command, env *cmdutil.Env) error {
	if err := o.cache.Check(); err != nil {
		return err
	}
	here, err := env.Admin().Networks(cmd.Context(), 0)
	if err == nil {
		here, err = host.KeepAddresses(cmd.Context(), env.Layout(), here.Texts, "", slog.New(env.LogHandler(env.Err, slog.LevelWarn)))
	}
	if err != nil {
		return err
	}
	asked := slices.Concat(o.nbd.Addresses, o.iscsi)
	if o.nbd.Addresses, o.iscsi, err = here.FrontEnds(o.nbd.Addresses, o.iscsi); err != nil {
		return err
	}
	if err := env.CheckAddresses(append(o.iscsi, o.metrics)...); err != nil {
		return err
	}
	tls, err := o.nbd.Check(env)
	if err != nil {
		return err
	}
	mds, err := env.Admin().Addresses()
	if err != nil {
		return err
	}
	o.state = o.stateDir(env)
	sockets, err := o.nbd.localSockets(env, o.state)
	if err != nil {
		return err
	}
	if err := cmdutil.MakeDir(o.state); err != nil {
		return err
	}
	me, err := env.Admin().ThisHost()
	if err != nil {
		return err
	}
	registered := &target.Registered{Host: me.Name, HostName: me.Shown, HostID: me.ID}
	d := Process{Env: env, Cluster: env.Cluster, Name: o.state, Lock: filepath.Join(o.state, host.LockName), Services: 1, Metrics: o.metrics, inWritePath: true}
	return d.Run(cmd, func(ctx context.Context, h Runtime) (*Service, error) {
		follow := &admin.FollowNetworks{Client: env.Admin(), Log: h.Logger}
		follow.Now.Store(&here)
		registered.Allowed = follow.Allowed
		meta, err := client.New(mds, client.WithCluster(env.Cluster), client.WithNetworks(follow.Learn),
			client.WithLearned(env.SaveAddresses(env.Cluster, h.Logger)), client.WithResolver(env.Admin().Follow()))
		if err != nil {
			return nil, err
		}
		if err := checkCluster(ctx, meta); err != nil {
			return nil, errors.Join(err, meta.Close())
		}
		r, err := o.start(ctx, env, h, meta, target.Config{NBD: o.nbd.Addresses, NBDTLS: tls, ISCSI: o.iscsi, Registered: registered, InsecureNetwork: env.Insecure,
			WaitForSpace: cmdutil.WaitsForSpace(cmd), NBDSockets: sockets, NBDBindings: filepath.Join(o.state, "nbd-clients"),
			NBDExports: &target.NBDExports{Host: registered.Host, HostName: registered.HostName, HostID: registered.HostID, Only: o.nbd.only}})
		if err == nil {
			h.self.Daemon.FrontEnds, h.self.Daemon.OnlyExports = r.Urls, o.nbd.only
			h.self.Daemon.HostAliases = []string{me.Name, me.Shown, me.ID}
			o.started = true
			o.nbd.watchCertificates(ctx, h.upkeep)
			h.watchAddresses(ctx, "nbd", o.nbd.Addresses...)
			h.watchAddresses(ctx, "iscsi", o.iscsi...)
			h.attend(meta)
			runJobs(h, admin.Config{Cluster: env.Cluster, Servers: env.Servers, Root: env.Root(), Logger: h.Logger}, cmp.Or(me.Shown, me.Name), r)
			r.moved = readdressedFront(ctx, env.Layout(), here.Texts, asked, slices.Concat(o.nbd.Addresses, o.iscsi))
		}
		return r, err
	})
}

// checkCluster fails if the addresses belong to another cluster. Otherwise the front ends would
// start, serve nothing, and nobody would notice. Metadata servers that do not answer yet do not
// prevent the start.
func checkCluster(ctx context.Context, meta *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, admin.ProbeTimeout)
	defer cancel()
	if _, err := meta.Members(ctx, &metapb.MembersRequest{}); status.Code(err) == codes.InvalidArgument {
		return cmdutil.Usagef("%s", status.Convert(err).Message())
	}
	return nil
}

// start starts the daemon in this order: identity, read cache, volumes, front ends.
func (o *targetOptions) start(ctx context.Context, env *cmdutil.Env, h Runtime, meta *client.Client, config target.Config) (_ *Service, err error) {
	c := cmdutil.Closers{meta.Close}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	s, err := openStore(ctx, env, h, &c, meta, o.state, o.cache)
	if err != nil {
		return nil, err
	}
	volumes, identity := s.Store, s.Identity
	catalog := target.NewVolumes(volumes, meta, o.spaceTimeout)
	catalog.Share(host.ForwardAddress(env.Layout(), meta.Leader), o.forwardPort, h.Logger)
	names := files.NewClient(files.Config{Meta: meta, Store: volumes, Identity: identity, Logger: h.Logger, RoomWait: o.spaceTimeout})
	c.Add(names.Close)
	catalog.ServeDisks(namespace.New(names))
	config.Catalog, config.Logger, config.Registry = catalog, h.Logger, h.Registry
	config.NBDExports.Volumes, config.Busy = catalog, volumes.WaitsForDisks
	config.Registered.Follow(meta, identity, catalog)
	config.Registered.HA = highAvailability(env, meta, volumes, identity, config.Registered)
	config.Reservations = config.Registered.Reservations
	server, err := target.Start(ctx, config)
	if err != nil {
		return nil, err
	}
	c.Add(func() error { return server.Close(context.Background()) })
	c.Add(h.upkeep.keep("nbd-socket", "remove whatever is in the place of the socket", func() error {
		err := server.RetryLocalSocket(context.WithoutCancel(ctx))
		if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EINVAL) { // this daemon can never have one
			return nil
		}
		return err
	}))
	c.Add(serveVhost(env, h.upkeep, o.state, config))
	h.WatchFrontEnd(ctx, catalog)
	return &Service{Urls: frontEnds(server.NBD(), server.ISCSI(), config.NBDTLS), Close: c.Close, Busy: volumes.WaitsForDisks,
		serving: server.Serving()}, nil
}

// frontEnds returns the addresses of the front ends, one per line.
func frontEnds(addresses, iscsi []string, tls nbd.TLS) (lines []string) {
	for _, address := range addresses {
		lines = append(lines, embedded.NBD(address, "", tls))
	}
	for _, address := range iscsi {
		lines = append(lines, "iscsi://"+address)
	}
	return lines
}
