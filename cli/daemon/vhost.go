package daemon

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"pstorage/cli/cmdutil"
	"pstorage/target"
	"pstorage/target/vhost"
	"pstorage/target/vhost/exports"
)

// vhostCloseTimeout is how long the guests' requests may take at shutdown, unless disks are busy.
const vhostCloseTimeout = 2 * time.Second

// serveVhost serves this host's vhost-user-blk sockets. A failure does not keep NBD and iSCSI from
// running: the daemon may lack access to /run, or be the second one on its host.
func serveVhost(env *cmdutil.Env, state string, config target.Config) (stop func() error) {
	file := filepath.Join(state, "vhost.json")
	manager, err := exports.Start(exports.Config{
		Dir: exports.Dir(env.Layout().Root, env.Cluster), File: file, Logger: config.Logger,
		Volumes: target.GuestVolumes{Rules: config.NBDExports},
		Server:  vhost.New(vhost.Config{Logger: config.Logger, Registry: config.Registry, WaitForSpace: config.WaitForSpace}),
	})
	if err != nil {
		level := slog.LevelInfo
		if _, statErr := os.Stat(file); statErr == nil {
			level = slog.LevelError // guests may be waiting
		}
		config.Logger.Log(context.Background(), level, "vhost-user-blk is not available", "error", err)
		return func() error { return nil }
	}
	return func() error {
		ctx, cancel := target.WhileBusy(context.Background(), vhostCloseTimeout, config.Busy)
		defer cancel()
		return manager.Close(ctx)
	}
}
