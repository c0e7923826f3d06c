package embedded

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cs"
	"pstorage/cs/smart"
	"pstorage/cs/wire"
	"pstorage/meta"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/position"
	"pstorage/ploop/namespace"
	"pstorage/target"
	"pstorage/target/reservations"
)

// attachTimeout limits the wait until the metadata server has admitted the chunk servers.
const attachTimeout = 30 * time.Second

// Cluster is a running cluster.
type Cluster struct {
	config   Config
	identity blockstore.Identity // of the front ends
	mds      *meta.Server
	meta     *client.Client
	servers  []*cs.Server
	targets  *target.Daemon
	exports  *target.NBDExports // the exports that NBD serves
	volumes  *blockstore.Client // of the front ends
	closers  cmdutil.Closers    // in the order of starting
}

// Start starts all parts, and makes what does not exist yet.
func Start(ctx context.Context, config Config) (*Cluster, error) {
	c := &Cluster{config: config}
	for _, step := range []func(context.Context) error{c.loadIdentity, c.startMDS, c.startServers, c.prepare, c.startTargets} {
		if err := step(ctx); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

func (c *Cluster) path(name string) string { return filepath.Join(c.config.Dir, name) }

func (c *Cluster) startMDS(ctx context.Context) (err error) {
	dir := c.path("mds")
	err = makeAtomically(dir, func(dir string) error {
		return meta.Create(dir, meta.CreateOptions{Cluster: ClusterName, Address: c.config.MDS})
	})
	if err != nil {
		return fmt.Errorf("cannot create the metadata server: %w", err)
	}
	c.mds, err = meta.Start(ctx, meta.Config{
		Dir: dir, Address: c.config.MDS, Logger: c.config.Logger.With("service", "mds"), Registry: c.registry("mds"), InsecureNetwork: c.config.InsecureNetwork,
		Seen: c.committedPositions(), Report: c.config.Report, Version: c.config.Version,
		EndedClient: &metapb.Client{Id: c.identity.ID[:], Incarnation: c.identity.Incarnation - 1, Host: c.config.Host},
		TakeOver:    blockstore.TakeOver(blockstore.Config{Logger: c.config.Logger.With("service", "mds")}),
		FillCopy:    blockstore.FillCopy(blockstore.Config{Logger: c.config.Logger.With("service", "mds")}),
		Compactor:   blockstore.Compactor(blockstore.Config{Logger: c.config.Logger.With("service", "mds")}),
	})
	if err != nil {
		return fmt.Errorf("cannot start the metadata server: %w", err)
	}
	c.closers.Add(c.mds.Close)
	if c.meta, err = client.New(c.metaAddresses()); err != nil {
		return err
	}
	c.closers.Add(c.meta.Close)
	if disks := c.config.Disks; disks != nil {
		disks.Watch(smart.Metadata, c.mds.ID(), dir)
		disks.ReportTo(c.meta)
	}
	return nil
}

// committedPositions returns the committed positions that the chunk servers on this directory have
// seen, so that the metadata server need not wait for them. If a directory cannot be read, its
// chunk server reports the reason when it starts.
func (c *Cluster) committedPositions() (claims []position.Claim) {
	for _, name := range c.serverFolders() {
		if claim, err := cs.CommittedPosition(c.path(name)); err == nil {
			claims = append(claims, claim)
		}
	}
	return claims
}

// metaAddresses returns the addresses of the metadata server for clients.
func (c *Cluster) metaAddresses() []string { return []string{c.mds.ClientAddr()} }

// registry adds a label that separates the metrics of the services in this process.
func (c *Cluster) registry(service string) prometheus.Registerer {
	return prometheus.WrapRegistererWith(prometheus.Labels{"service": service}, c.config.Registry)
}

// startServers starts the chunk servers concurrently, as each may have to check its replicas first.
func (c *Cluster) startServers(ctx context.Context) error {
	folders := c.serverFolders()
	c.servers = make([]*cs.Server, len(folders))
	c.closers.Add(c.closeServers)
	// Ids are assigned in order, so that server 1 is the first.
	for _, name := range folders {
		if err := c.makeServer(ctx, name); err != nil {
			return fmt.Errorf("cannot create chunk server %s: %w", name, err)
		}
	}
	var group errgroup.Group
	for i, name := range folders {
		group.Go(func() (err error) {
			c.servers[i], err = cs.Start(ctx, cs.Config{
				Dir: c.path(name), MDS: c.metaAddresses(), Address: "127.0.0.1:0", Disks: c.config.Disks, ServersInProcess: len(folders),
				Version: c.config.Version,
				Logger:  c.config.Logger.With("service", name), Registry: c.registry(name), InsecureNetwork: c.config.InsecureNetwork,
			})
			if err != nil {
				return fmt.Errorf("cannot start chunk server %s: %w", name, err)
			}
			return nil
		})
	}
	return group.Wait()
}

func (c *Cluster) makeServer(ctx context.Context, name string) error {
	return makeAtomically(c.path(name), func(dir string) error {
		_, err := cs.Create(ctx, cs.CreateOptions{Dir: dir, Cluster: ClusterName, MDS: c.metaAddresses(), Address: "127.0.0.1:0"})
		return err
	})
}

// serverFolders returns the names of the chunk servers' directories: all that exist, even if some
// between them were removed, and new ones up to the configured number.
func (c *Cluster) serverFolders() (names []string) {
	missing := c.config.Servers
	for n := range MaxServers {
		if exists(c.path(folderOf(n))) {
			missing--
		}
	}
	for n := range MaxServers {
		there := exists(c.path(folderOf(n)))
		if !there {
			missing--
		}
		if there || missing >= 0 {
			names = append(names, folderOf(n))
		}
	}
	return names
}

// folderOf returns the directory of the n-th server, counted from 0.
func folderOf(n int) string { return "cs" + strconv.Itoa(n+1) }

func (c *Cluster) closeServers() error {
	var group errgroup.Group
	for _, server := range c.servers {
		if server != nil {
			group.Go(func() error {
				if err := server.Close(); !errors.Is(err, cs.ErrRemoved) { // a removed server holds nothing
					return err
				}
				return nil
			})
		}
	}
	return group.Wait()
}

func (c *Cluster) loadIdentity(context.Context) (err error) {
	if c.identity, err = blockstore.LoadIdentity(c.path("client")); err != nil {
		return fmt.Errorf("cannot load the identity of the front ends: %w", err)
	}
	c.closers.Add(c.identity.Release)
	return nil
}

func (c *Cluster) startTargets(ctx context.Context) (err error) {
	identity := c.identity
	volumes, err := blockstore.New(blockstore.Config{
		Meta: c.meta, Identity: identity, Logger: c.config.Logger.With("service", "client"), Registry: c.registry("client"), Dial: c.dial,
		Host: c.config.Host, HostID: c.config.HostID,
	})
	if err != nil {
		return err
	}
	c.closers.Add(volumes.Close)
	c.volumes = volumes
	catalog := target.NewVolumes(volumes, c.meta, c.config.RoomWait)
	catalog.Share(host.ForwardAddress(discovery.Layout{}, c.meta.Leader), 0, c.config.Logger.With("service", "target"))
	names := files.NewClient(files.Config{Meta: c.meta, Store: volumes, Identity: identity,
		Logger: c.config.Logger.With("service", "client"), RoomWait: c.config.RoomWait})
	c.closers.Add(names.Close)
	catalog.ServeDisks(namespace.New(names))
	c.exports = &target.NBDExports{Volumes: catalog, Host: c.config.Host, HostName: c.config.Host, HostID: c.config.HostID, Only: c.config.OnlyExports}
	c.targets, err = target.Start(ctx, target.Config{
		Catalog: catalog, NBD: c.config.NBD, NBDTLS: c.config.NBDTLS, NBDExports: c.exports, ISCSI: c.config.ISCSI, LikeLUN: c.config.LikeLUN,
		Registered:   c.registered(identity, catalog),
		Busy:         volumes.WaitsForDisks,
		WaitForSpace: c.config.WaitForSpace,
		NBDBindings:  c.path("nbd-clients"),
		Reservations: reservations.New(c.meta, catalog),
		Logger:       c.config.Logger.With("service", "target"), Registry: c.registry("target"), InsecureNetwork: c.config.InsecureNetwork,
	})
	if err != nil {
		return fmt.Errorf("cannot start the front ends: %w", err)
	}
	c.closers.Add(func() error { return c.targets.Close(context.Background()) })
	return nil
}

// dial opens a session with a chunk server. Most often that is one of this process, but the cluster
// may have others too.
func (c *Cluster) dial(ctx context.Context, _ string, hello wire.Hello) (blockstore.Conn, error) {
	for _, s := range c.servers {
		if s.ID() == hello.Server {
			conn, err := s.ConnectInProcess(ctx, hello)
			if err != nil {
				return nil, err
			}
			return conn, nil
		}
	}
	return nil, blockstore.ErrNotHere
}

// registered returns the registered iSCSI targets of this machine.
func (c *Cluster) registered(identity blockstore.Identity, catalog *target.Volumes) *target.Registered {
	if c.config.Host == "" {
		return nil
	}
	r := &target.Registered{Host: c.config.Host, HostName: c.config.Host, HostID: c.config.HostID}
	r.Follow(c.meta, identity, catalog)
	return r
}

// WaitsForDisks reports whether requests of the front ends wait for slow disks.
func (c *Cluster) WaitsForDisks() bool { return c.volumes.WaitsForDisks() }

// Close closes all parts, the front ends first.
func (c *Cluster) Close() error {
	err := c.closers.Close()
	c.closers = nil
	return err
}

// MetadataServer returns the one of this process, for its web console.
func (c *Cluster) MetadataServer() *meta.Server { return c.mds }

// FrontEnds returns where NBD and iSCSI are served.
func (c *Cluster) FrontEnds() (nbd, iscsi []string) { return c.targets.NBD(), c.targets.ISCSI() }
