package mount

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore/files"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/target"
	"pstorage/target/fuse"
)

// startMount connects to the cluster, mounts it, and serves the mount.
func startMount(ctx context.Context, env *cmdutil.Env, h daemon.Runtime, f *mountCommandFlags, dir, state string, mds []string) (_ *daemon.Service, err error) {
	var c cmdutil.Closers
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	s, err := daemon.ConnectStore(ctx, env, h, &c, state, mds, f.cache)
	if err != nil {
		return nil, err
	}
	roomWait := cmdutil.Forever
	if f.noSpace != nil {
		roomWait = *f.noSpace
	}
	volumes := target.NewVolumes(s.Store, s.Meta, 0) // for snapshots, which nobody writes
	c.Add(volumes.Close)
	names := files.NewClient(files.Config{Meta: s.Meta, Store: s.Store, Identity: s.Identity, Logger: h.Logger, RoomWait: roomWait, Mount: true})
	c.Add(names.Close)
	server, err := fuse.Mount(dir, names, fuse.Options{Source: f.source, Flags: f.flags, Logger: h.Logger,
		Snapshots: target.MountSnapshots(volumes, s.Meta), Texts: mountTexts(env, s.Cached), Registry: h.Registry})
	if status.Code(err) == codes.Unavailable || errors.Is(err, context.DeadlineExceeded) {
		return nil, env.Admin().Explain(dir, err)
	}
	if err != nil {
		return nil, err
	}
	go unmountAtSignal(server, dir, h.Logger)
	return &daemon.Service{Urls: []string{dir}, Close: c.Close, Busy: s.Store.WaitsForDisks, Failed: server.Done()}, nil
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
				log.Warn("cannot unmount; the mount is in use", "dir", dir, "error", err)
			}
		}
	}
}

// mountTexts returns the files of .pstorage.info.
func mountTexts(env *cmdutil.Env, cached *daemon.ReadCache) []fuse.Text {
	return []fuse.Text{
		{Name: "cluster", Read: func() string { return env.Cluster + "\n" }},
		{Name: "process", Read: func() string { return fmt.Sprintln(os.Getpid()) }},
		{Name: "read_cache_info", Read: cached.Info},
		{Name: "version", Read: func() string { return cmdutil.Version + "\n" }},
	}
}
