package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/meta/client"
	"pstorage/target"
	"pstorage/target/fuse"
)

// forever is how long writes wait for room unless something else is asked for. It can be added to a
// time.
const forever = 100 * 365 * 24 * time.Hour

// startMount connects to the cluster, mounts it, and serves the mount.
func (a *app) startMount(ctx context.Context, h serviceEnv, f *mountCommandFlags, dir, state string, mds []string) (_ *running, err error) {
	var c closers
	defer func() {
		if err != nil {
			err = errors.Join(err, c.close())
		}
	}()
	s, err := a.connectStore(ctx, h, &c, state, mds, f.cache)
	if err != nil {
		return nil, err
	}
	roomWait := forever
	if f.noSpace != nil {
		roomWait = *f.noSpace
	}
	volumes := target.NewVolumes(s.store, s.meta, 0) // for snapshots, which nobody writes
	c.add(volumes.Close)
	names := files.NewClient(files.Config{Meta: s.meta, Store: s.store, Identity: s.identity, Logger: h.logger, RoomWait: roomWait})
	c.add(names.Close)
	server, err := fuse.Mount(dir, names, fuse.Options{Source: f.source, Flags: f.flags, Logger: h.logger,
		Snapshots: target.MountSnapshots(volumes, s.meta), Texts: a.mountTexts(s.cached), Registry: h.registry})
	if busy(err) {
		return nil, a.explain(dir, err)
	}
	if err != nil {
		return nil, err
	}
	go unmountAtSignal(server, dir, h.logger)
	return &running{urls: []string{dir}, close: c.close, busy: s.store.WaitsForDisks, failed: server.Done()}, nil
}

// clusterStore is a daemon's access to the volumes of a cluster.
type clusterStore struct {
	meta     *client.Client
	identity blockstore.Identity
	cached   *readCache
	store    *blockstore.Client
}

// connectStore makes a client of the cluster whose identity is kept in a folder. It adds to c what
// has to be closed, also if it fails.
func (a *app) connectStore(ctx context.Context, h serviceEnv, c *closers, state string, mds []string, o cacheOptions) (*clusterStore, error) {
	meta, err := client.New(mds, client.WithCluster(a.cluster), client.WithLearned(a.saveAddresses(h.logger)), client.WithResolver(a.follow()))
	if err != nil {
		return nil, err
	}
	c.add(meta.Close)
	if err := checkCluster(ctx, meta); err != nil {
		return nil, err
	}
	h.attend(meta)
	identity, err := blockstore.LoadPlacedIdentity(filepath.Join(state, "client"))
	if err != nil {
		return nil, fmt.Errorf("identity in %s: %w", state, err)
	}
	c.add(identity.Release)
	here, err := a.thisHost()
	if err != nil {
		return nil, err
	}
	cached := a.openCache(ctx, h, o)
	c.add(cached.close)
	store, err := blockstore.New(blockstore.Config{Meta: meta, Identity: identity, Host: here.name, Logger: h.logger, Registry: h.registry, Cache: cached.cache})
	if err != nil {
		return nil, err
	}
	c.add(store.Close)
	return &clusterStore{meta, identity, cached, store}, nil
}

// closers closes what a service consists of, the last first.
type closers []func() error

func (c *closers) add(f func() error) { *c = append(*c, f) }

func (c *closers) close() error {
	var errs []error
	for i := len(*c) - 1; i >= 0; i-- {
		errs = append(errs, (*c)[i]())
	}
	return errors.Join(errs...)
}

// unmountAtSignal unmounts when a signal asks the process to end. As long as somebody uses the
// mount, it goes on.
func unmountAtSignal(server *fuse.Server, dir string, log *slog.Logger) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	defer signal.Stop(signals)
	for {
		select {
		case <-server.Done():
			return
		case <-signals:
			if err := server.Unmount(context.Background()); err != nil {
				log.Warn("the mount stays, as it is in use", "dir", dir, "error", err)
			}
		}
	}
}

// mountTexts returns the files of .pstorage.info.
func (a *app) mountTexts(cached *readCache) []fuse.Text {
	return []fuse.Text{
		{Name: "cluster", Read: func() string { return a.cluster + "\n" }},
		{Name: "process", Read: func() string { return fmt.Sprintln(os.Getpid()) }},
		{Name: "read_cache_info", Read: cached.info},
		{Name: "version", Read: func() string { return version + "\n" }},
	}
}
