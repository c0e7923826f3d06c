package nbd

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"

	"github.com/spf13/cobra"

	"pstorage/blockstore/files"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/host"
	"pstorage/ploop/namespace"
	"pstorage/target"
	"pstorage/target/nbd/attach"
)

// serveMapped maps a volume with a read cache. The kernel's requests have to pass the process that
// has the cache, so the disk's supervisor is its NBD server too, and a client of the cluster.
func serveMapped(env *cmdutil.Env, cmd *cobra.Command, kernel *attach.Host, m attach.Mapping, o daemon.CacheOptions) error {
	mds, err := env.Admin().Addresses()
	if err != nil {
		return err
	}
	if err := daemon.SurvivePressure(); err != nil {
		m.Log.Info("missing privilege; I/O may hang under memory pressure", "error", err)
	}
	state := filepath.Join(env.Layout().Lib, "maps", url.PathEscape(m.Volume))
	if err := errors.Join(cmdutil.MakeDir(state), cmdutil.MakeDir(kernel.Folder), daemon.LeaveDir()); err != nil {
		return err
	}
	env.JSON = false // the first line is the device, as without a cache
	d := daemon.Process{Env: env, Cluster: env.Cluster, Name: m.Volume, Lock: filepath.Join(state, host.LockName), Services: 1}
	return d.Run(cmd, func(ctx context.Context, h daemon.Runtime) (_ *daemon.Service, err error) {
		var c cmdutil.Closers
		defer func() {
			if err != nil {
				err = errors.Join(err, c.Close())
			}
		}()
		s, err := daemon.ConnectStore(ctx, env, h, &c, state, mds, o)
		if err != nil {
			return nil, err
		}
		m.Servers, m.Log = []string{mappedSocket(kernel, m.Volume)}, h.Logger
		if err := serveNBD(ctx, env, s, h, &c, m.Servers); err != nil {
			return nil, err
		}
		r, err := startMapping(ctx, kernel, m, &c)
		if err == nil {
			r.Busy = s.Store.WaitsForDisks
		}
		return r, err
	})
}

// mappedSocket returns where a volume's own server listens. The volume's name may be too long for
// that of a socket.
func mappedSocket(host *attach.Host, volume string) string {
	sum := sha256.Sum256([]byte(volume))
	return "unix:" + filepath.Join(host.Folder, fmt.Sprintf("%x.sock", sum[:8]))
}

// serveNBD serves the cluster's volumes and ploop disks over NBD, until c is closed.
func serveNBD(ctx context.Context, env *cmdutil.Env, s *daemon.ClusterStore, h daemon.Runtime, c *cmdutil.Closers, addresses []string) error {
	names := files.NewClient(files.Config{Meta: s.Meta, Store: s.Store, Identity: s.Identity, Logger: h.Logger, RoomWait: cmdutil.DefaultRoomWait})
	c.Add(names.Close)
	catalog := target.NewVolumes(s.Store, s.Meta, cmdutil.DefaultRoomWait)
	catalog.Share(host.ForwardAddress(env.Layout(), s.Meta.Leader), 0, h.Logger)
	h.WatchFrontEnd(ctx, catalog)
	catalog.ServeDisks(namespace.New(names))
	server, err := target.Start(ctx, target.Config{Catalog: catalog, NBD: addresses, WaitForSpace: true, Logger: h.Logger, Registry: h.Registry})
	if err == nil {
		c.Add(func() error { return server.Close(context.Background()) })
	}
	return err
}

// startMapping maps a volume, and looks after its disk until that is unmapped or c is closed.
func startMapping(ctx context.Context, host *attach.Host, m attach.Mapping, c *cmdutil.Closers) (*daemon.Service, error) {
	ctx, cancel := context.WithCancel(ctx)
	device, ended := make(chan string, 1), make(chan struct{})
	var err error
	go func() {
		defer close(ended)
		err = daemon.MapError(host.Map(ctx, m, func(r attach.Record) { device <- r.Device }))
	}()
	end := func() error {
		cancel()
		<-ended
		return err
	}
	select {
	case name := <-device:
		c.Add(end)
		return &daemon.Service{Urls: []string{name}, Close: c.Close, Failed: ended}, nil
	case <-ended:
		return nil, cmp.Or(end(), context.Canceled)
	}
}
