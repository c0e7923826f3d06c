package cli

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
	"pstorage/cli/daemon"
	"pstorage/ploop/namespace"
	"pstorage/target"
	"pstorage/target/nbd/attach"
)

// serveMapped maps a volume with a read cache. The kernel's requests have to pass the process that
// has the cache, so the disk's supervisor is its NBD server too, and a client of the cluster.
func (a *app) serveMapped(cmd *cobra.Command, host *attach.Host, m attach.Mapping, o cacheOptions) error {
	mds, err := a.addresses()
	if err != nil {
		return err
	}
	if err := daemon.SurvivePressure(); err != nil {
		m.Log.Info("when memory is short, this disk may hang: the process lacks a privilege", "error", err)
	}
	state := filepath.Join(a.layout().Lib, "maps", url.PathEscape(m.Volume))
	if err := errors.Join(makeFolder(state), makeFolder(host.Folder), leaveFolder()); err != nil {
		return err
	}
	a.json = false // the first line is the device, as without a cache
	d := daemonCommand{app: a, cluster: a.cluster, name: m.Volume, lock: filepath.Join(state, lockName), services: 1}
	return d.run(cmd, func(ctx context.Context, h serviceEnv) (_ *running, err error) {
		var c closers
		defer func() {
			if err != nil {
				err = errors.Join(err, c.close())
			}
		}()
		s, err := a.connectStore(ctx, h, &c, state, mds, o)
		if err != nil {
			return nil, err
		}
		m.Servers, m.Log = []string{mappedSocket(host, m.Volume)}, h.logger
		if err := s.serveNBD(ctx, h, &c, m.Servers); err != nil {
			return nil, err
		}
		r, err := startMapping(ctx, host, m, &c)
		if err == nil {
			r.busy = s.store.WaitsForDisks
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
func (s *clusterStore) serveNBD(ctx context.Context, h serviceEnv, c *closers, addresses []string) error {
	names := files.NewClient(files.Config{Meta: s.meta, Store: s.store, Identity: s.identity, Logger: h.logger, RoomWait: defaultRoomWait})
	c.add(names.Close)
	catalog := target.NewVolumes(s.store, s.meta, defaultRoomWait)
	catalog.ServeDisks(namespace.New(names))
	server, err := target.Start(ctx, target.Config{Catalog: catalog, NBD: addresses, Logger: h.logger, Registry: h.registry})
	if err == nil {
		c.add(func() error { return server.Close(context.Background()) })
	}
	return err
}

// startMapping maps a volume, and looks after its disk until that is unmapped or c is closed.
func startMapping(ctx context.Context, host *attach.Host, m attach.Mapping, c *closers) (*running, error) {
	ctx, cancel := context.WithCancel(ctx)
	device, ended := make(chan string, 1), make(chan struct{})
	var err error
	go func() {
		defer close(ended)
		err = mapError(host.Map(ctx, m, func(r attach.Record) { device <- r.Device }))
	}()
	end := func() error {
		cancel()
		<-ended
		return err
	}
	select {
	case name := <-device:
		c.add(end)
		return &running{urls: []string{name}, close: c.close, failed: ended}, nil
	case <-ended:
		return nil, cmp.Or(end(), context.Canceled)
	}
}
