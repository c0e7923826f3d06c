package daemon

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"pstorage/cli/cmdutil"
	"pstorage/internal/lockfile"
	"pstorage/target"
	"pstorage/target/vhost"
	"pstorage/target/vhost/exports"
)

// vhostCloseTimeout is how long the guests' requests may take at shutdown, unless disks are busy.
const vhostCloseTimeout = 2 * time.Second

// serveVhost serves this host's vhost-user-blk sockets. A failure does not keep NBD and iSCSI from
// running: the daemon may lack access to /run, or be the second one on its host. It is a problem
// only if the daemon has exports.
func serveVhost(env *cmdutil.Env, u *upkeep, state string, config target.Config) (stop func() error) {
	c := exports.Config{
		Dir: exports.Dir(env.Layout().Root, env.Cluster), File: filepath.Join(state, "vhost.json"), Logger: config.Logger,
		Volumes: target.GuestVolumes{Rules: config.NBDExports},
		Server:  vhost.New(vhost.Config{Logger: config.Logger, Registry: config.Registry, WaitForSpace: config.WaitForSpace}),
	}
	manager, err := exports.Start(c)
	if err != nil {
		config.Logger.Info("vhost-user-blk is not available", "error", err)
	}
	const advice = "correct the named file or directory; if another targetd has the sockets, stop it and restart this one"
	stopTrying := u.keep("vhost", advice, func() error {
		if manager == nil && !errors.Is(err, lockfile.ErrHeld) { // it must not take the sockets of a daemon that restarts
			manager, err = exports.Start(c)
		}
		if manager != nil {
			return manager.Retry()
		}
		if _, statErr := os.Stat(c.File); statErr != nil {
			return nil
		}
		return err
	})
	return func() error {
		if err := stopTrying(); manager == nil {
			return err
		}
		ctx, cancel := target.WhileBusy(context.Background(), vhostCloseTimeout, config.Busy)
		defer cancel()
		return manager.Close(ctx)
	}
}
