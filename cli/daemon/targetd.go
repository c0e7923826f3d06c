package daemon

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/cli/cmdutil"
	"pstorage/cli/embedded"
	"pstorage/cli/host"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/ploop/namespace"
	"pstorage/target"
	"pstorage/target/nbd"
)

func TargetCommand(env *cmdutil.Env) *cobra.Command {
	var nbd NBDFlags
	var iscsi []string
	var state, metrics string
	var roomWait time.Duration
	var cache CacheOptions
	cmd := &cobra.Command{
		Use: "targetd", Short: "Serve the cluster's volumes over NBD and iSCSI",
		Long: `Serve all volumes of the cluster over NBD, and over iSCSI at the addresses given, until SIGTERM. Besides, serve the iSCSI targets that are
registered on this host (pstorage iscsi), each on its own addresses. A volume is opened when a client first uses it.

In a cluster with front networks (net.front), an address may be the name of one, or "front" for all of them: it stands for this host's own address there. Other addresses than those, loopback and unix sockets are refused.`,
		Example: "  pstorage -c pcs1 targetd\n  pstorage -c pcs1 targetd --nbd unix:/run/pstorage/nbd.sock --iscsi 127.0.0.1:3260\n  pstorage -c pcs1 targetd --iscsi front --insecure-network",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := cache.Check(); err != nil {
				return err
			}
			here, err := env.Admin().Networks(cmd.Context(), 0)
			if err != nil {
				return err
			}
			asked := slices.Concat(nbd.Addresses, iscsi)
			if nbd.Addresses, iscsi, err = here.FrontEnds(nbd.Addresses, iscsi); err != nil {
				return err
			}
			if err := env.CheckAddresses(append(iscsi, metrics)...); err != nil {
				return err
			}
			tls, err := nbd.Check(env)
			if err != nil {
				return err
			}
			mds, err := env.Admin().Addresses()
			if err != nil {
				return err
			}
			if state == "" {
				state = filepath.Join(env.Layout().Lib, "targetd")
			}
			if err := cmdutil.MakeFolder(state); err != nil {
				return err
			}
			me, err := env.Admin().ThisHost()
			if err != nil {
				return err
			}
			registered := &target.Registered{Host: me.Name, HostName: me.Shown, HostID: me.ID}
			d := Process{Env: env, Cluster: env.Cluster, Name: state, Lock: filepath.Join(state, host.LockName), Services: 1, Metrics: metrics}
			return d.Run(cmd, func(ctx context.Context, h Runtime) (*Service, error) {
				follow := &admin.FollowNetworks{Client: env.Admin(), Log: h.Logger}
				follow.Now.Store(&here)
				registered.Allowed = follow.Allowed
				meta, err := client.New(mds, client.WithCluster(env.Cluster), client.WithNetworks(follow.Learn), client.WithLearned(env.SaveAddresses(h.Logger)), client.WithResolver(env.Admin().Follow()))
				if err != nil {
					return nil, err
				}
				if err := checkCluster(ctx, meta); err != nil {
					return nil, errors.Join(err, meta.Close())
				}
				r, err := startTargets(ctx, env, h, meta, state, roomWait, cache, target.Config{NBD: nbd.Addresses, NBDTLS: tls, ISCSI: iscsi, Registered: registered, InsecureNetwork: env.Insecure,
					NBDExports: &target.NBDExports{Host: registered.Host, HostName: registered.HostName, HostID: registered.HostID, Only: nbd.only}})
				if err == nil {
					h.self.Daemon.FrontEnds, h.self.Daemon.OnlyExports = r.Urls, nbd.only
					h.attend(meta)
					r.moved = readdressedFront(ctx, here.Texts, asked, slices.Concat(nbd.Addresses, iscsi))
				}
				return r, err
			})
		},
	}
	nbd.Add(cmd, LocalNBD)
	nbd.addExports(cmd)
	cmd.Flags().StringSliceVar(&iscsi, "iscsi", []string{"127.0.0.1:3260"}, "`ADDR` where every volume is an iSCSI target, HOST:PORT; several apart by commas; empty: none")
	cmd.Flags().StringVarP(&state, "repository", "r", "", "`DIR` for the daemon's identity (default: targetd in the cluster's state folder)")
	cmdutil.RoomFlag(cmd, &roomWait)
	cache.Add(cmd)
	cmdutil.MetricsFlag(cmd, &metrics)
	env.DaemonFlags(cmd)
	return cmd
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

// startTargets starts the daemon in this order: identity, read cache, volumes, front ends.
func startTargets(ctx context.Context, env *cmdutil.Env, h Runtime, meta *client.Client, state string, roomWait time.Duration, cache CacheOptions, config target.Config) (_ *Service, err error) {
	closers := []func() error{meta.Close}
	closeAll := func() error {
		var errs []error
		for i := len(closers) - 1; i >= 0; i-- {
			errs = append(errs, closers[i]())
		}
		return errors.Join(errs...)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, closeAll())
		}
	}()
	identity, err := blockstore.LoadPlacedIdentity(filepath.Join(state, "client"))
	if err != nil {
		return nil, fmt.Errorf("identity in %s: %w", state, err)
	}
	closers = append(closers, identity.Release)
	cached := openCache(ctx, env, h, cache)
	closers = append(closers, cached.close)
	volumes, err := blockstore.New(blockstore.Config{Meta: meta, Identity: identity, Host: config.Registered.Host, Logger: h.Logger, Registry: h.Registry, Cache: cached.cache})
	if err != nil {
		return nil, err
	}
	closers = append(closers, volumes.Close)
	catalog := target.NewVolumes(volumes, meta, roomWait)
	names := files.NewClient(files.Config{Meta: meta, Store: volumes, Identity: identity, Logger: h.Logger, RoomWait: roomWait})
	closers = append(closers, names.Close)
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
	closers = append(closers, func() error { return server.Close(context.Background()) })
	return &Service{Urls: frontEnds(server.NBD(), server.ISCSI(), config.NBDTLS), Close: closeAll, Busy: volumes.WaitsForDisks}, nil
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
