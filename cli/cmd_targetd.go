package cli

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

	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/cli/embedded"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/ploop/namespace"
	"pstorage/target"
	"pstorage/target/nbd"
)

func (a *app) targetdCommand() *cobra.Command {
	var nbd nbdFlags
	var iscsi []string
	var state, metrics string
	var roomWait time.Duration
	var cache cacheOptions
	cmd := &cobra.Command{
		Use: "targetd", Short: "Serve the cluster's volumes over NBD and iSCSI",
		Long: `Serve all volumes of the cluster over NBD, and over iSCSI at the addresses given, until SIGTERM. Besides, serve the iSCSI targets that are
registered on this host (pstorage iscsi), each on its own addresses. A volume is opened when a client first uses it.

In a cluster with front networks (net.front), an address may be the name of one, or "front" for all of them: it stands for this host's own address there. Other addresses than those, loopback and unix sockets are refused.`,
		Example: "  pstorage -c pcs1 targetd\n  pstorage -c pcs1 targetd --nbd unix:/run/pstorage/nbd.sock --iscsi 127.0.0.1:3260\n  pstorage -c pcs1 targetd --iscsi front --insecure-network",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := cache.check(); err != nil {
				return err
			}
			here, err := a.networks(cmd.Context())
			if err != nil {
				return err
			}
			asked := slices.Concat(nbd.addresses, iscsi)
			if nbd.addresses, iscsi, err = here.frontEnds(nbd.addresses, iscsi); err != nil {
				return err
			}
			if err := a.checkAddresses(append(iscsi, metrics)...); err != nil {
				return err
			}
			tls, err := nbd.check(a)
			if err != nil {
				return err
			}
			mds, err := a.addresses()
			if err != nil {
				return err
			}
			if state == "" {
				state = filepath.Join(a.layout().Lib, "targetd")
			}
			if err := makeFolder(state); err != nil {
				return err
			}
			host, err := a.thisHost()
			if err != nil {
				return err
			}
			registered := &target.Registered{Host: host.name, HostName: host.shown, HostID: host.id}
			d := daemonCommand{app: a, cluster: a.cluster, name: state, lock: filepath.Join(state, lockName), services: 1, metrics: metrics}
			return d.run(cmd, func(ctx context.Context, h serviceEnv) (*running, error) {
				follow := &followNetworks{app: a, log: h.logger}
				follow.now.Store(&here)
				registered.Allowed = follow.allowed
				meta, err := client.New(mds, client.WithCluster(a.cluster), client.WithNetworks(follow.learn), client.WithLearned(a.saveAddresses(h.logger)), client.WithResolver(a.follow()))
				if err != nil {
					return nil, err
				}
				if err := checkCluster(ctx, meta); err != nil {
					return nil, errors.Join(err, meta.Close())
				}
				r, err := a.startTargets(ctx, h, meta, state, roomWait, cache, target.Config{NBD: nbd.addresses, NBDTLS: tls, ISCSI: iscsi, Registered: registered, InsecureNetwork: a.insecure,
					NBDExports: &target.NBDExports{Host: registered.Host, HostName: registered.HostName, HostID: registered.HostID, Only: nbd.only}})
				if err == nil {
					h.self.Daemon.FrontEnds, h.self.Daemon.OnlyExports = r.urls, nbd.only
					h.attend(meta)
					r.moved = readdressedFront(ctx, here.texts, asked, slices.Concat(nbd.addresses, iscsi))
				}
				return r, err
			})
		},
	}
	nbd.add(cmd, localNBD)
	nbd.addExports(cmd)
	cmd.Flags().StringSliceVar(&iscsi, "iscsi", []string{"127.0.0.1:3260"}, "`ADDR` where every volume is an iSCSI target, HOST:PORT; several apart by commas; empty: none")
	cmd.Flags().StringVarP(&state, "repository", "r", "", "`DIR` for the daemon's identity (default: targetd in the cluster's state folder)")
	roomFlag(cmd, &roomWait)
	cache.add(cmd)
	metricsFlag(cmd, &metrics)
	a.daemonFlags(cmd)
	return cmd
}

// checkCluster fails if the addresses belong to another cluster. Otherwise the front ends would
// start, serve nothing, and nobody would notice. Metadata servers that do not answer yet do not
// prevent the start.
func checkCluster(ctx context.Context, meta *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, presentTime)
	defer cancel()
	if _, err := meta.Members(ctx, &metapb.MembersRequest{}); status.Code(err) == codes.InvalidArgument {
		return usagef("%s", status.Convert(err).Message())
	}
	return nil
}

// startTargets starts the daemon in this order: identity, read cache, volumes, front ends.
func (a *app) startTargets(ctx context.Context, h serviceEnv, meta *client.Client, state string, roomWait time.Duration, cache cacheOptions, config target.Config) (_ *running, err error) {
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
	cached := a.openCache(ctx, h, cache)
	closers = append(closers, cached.close)
	volumes, err := blockstore.New(blockstore.Config{Meta: meta, Identity: identity, Host: config.Registered.Host, Logger: h.logger, Registry: h.registry, Cache: cached.cache})
	if err != nil {
		return nil, err
	}
	closers = append(closers, volumes.Close)
	catalog := target.NewVolumes(volumes, meta, roomWait)
	names := files.NewClient(files.Config{Meta: meta, Store: volumes, Identity: identity, Logger: h.logger, RoomWait: roomWait})
	closers = append(closers, names.Close)
	catalog.ServeDisks(namespace.New(names))
	config.Catalog, config.Logger, config.Registry = catalog, h.logger, h.registry
	config.NBDExports.Volumes, config.Busy = catalog, volumes.WaitsForDisks
	config.Registered.Follow(meta, identity, catalog)
	config.Registered.HA = a.highAvailability(meta, volumes, identity, config.Registered)
	config.Reservations = config.Registered.Reservations
	server, err := target.Start(ctx, config)
	if err != nil {
		return nil, err
	}
	closers = append(closers, func() error { return server.Close(context.Background()) })
	return &running{urls: frontEnds(server.NBD(), server.ISCSI(), config.NBDTLS), close: closeAll, busy: volumes.WaitsForDisks}, nil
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
