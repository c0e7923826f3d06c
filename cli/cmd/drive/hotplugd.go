package drive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/diskkey"
	"pstorage/cli/host"
	"pstorage/cli/internal/announce"
	"pstorage/cli/print"
	"pstorage/cli/provision"
	"pstorage/cs/drive"
	"pstorage/cs/hotplug"
	"pstorage/cs/luks"
	"pstorage/internal/lockfile"
)

type hotplugdOptions struct {
	config string
	dryRun bool
}

// HotplugdCommand returns `pstorage hotplugd`.
func HotplugdCommand(env *cmdutil.Env) *cobra.Command {
	var o hotplugdOptions
	cmd := &cobra.Command{
		Use: "hotplugd [--dry-run]", Short: "Manage chunk servers as disks are inserted and removed",
		Long: `Monitor this host's disks and manage their chunk servers, as configured in
/etc/pstorage/hotplug.config. The daemon does nothing unless that file sets ENABLE_HOTPLUG=yes. It
must run as root.

When an empty disk is inserted, the daemon partitions and formats it and creates a chunk server on
it. When a disk labeled pstorage-hotplug is inserted, the daemon mounts it and starts its chunk
server. When a disk is removed, the daemon stops its chunk server.

Disks that are in use, contain other data or belong to another cluster are never modified. If this
host has a disk key, new disks are encrypted, and the cluster's encrypted disks are unlocked.`,
		Example: "  pstorage hotplugd --dry-run\n  systemctl enable --now pstorage-hotplugd",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().StringVar(&o.config, "config", "", "configuration `FILE` (default: /etc/pstorage/hotplug.config)")
	cmd.Flags().BoolVarP(&o.dryRun, "dry-run", "n", false, "show the planned action for each disk and exit")
	env.DaemonFlags(cmd)
	return cmd
}

func (o *hotplugdOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	c, err := hotplugConfig(env, o.config)
	switch {
	case err != nil:
		return err
	case !c.Enabled && !o.dryRun:
		fmt.Fprintf(env.Err, "hot plugging is disabled; to enable it, set ENABLE_HOTPLUG=yes and HOTPLUG_CLUSTER in %s\n", host.HotplugFile(env, o.config))
		return daemon.Notify(env.Getenv("NOTIFY_SOCKET"), daemon.Ready) // or the unit would count as failed
	case os.Geteuid() != 0:
		return cmdutil.Coded(cmdutil.ExitRefused, errors.New("this command must run as root to read and mount disks"))
	}
	if err := drive.CheckPrograms(c.Filesystem); err != nil {
		return err
	}
	if o.dryRun {
		return forecastHotplug(ctx, env, c)
	}
	return runHotplug(ctx, env, c)
}

// hotplugConfig reads the configuration, and makes its cluster that of the command.
func hotplugConfig(env *cmdutil.Env, given string) (hotplug.Config, error) {
	if _, err := os.Stat(given); given != "" && err != nil {
		return hotplug.Config{}, cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	c, err := hotplug.LoadConfig(host.HotplugFile(env, given))
	if err != nil {
		return c, cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	if env.Cluster != "" && c.Cluster != "" && env.Cluster != c.Cluster {
		return c, cmdutil.Usagef("-c specifies cluster %s, but HOTPLUG_CLUSTER is %s", env.Cluster, c.Cluster)
	}
	env.Cluster = cmp.Or(c.Cluster, env.Cluster)
	c.Cluster = env.Cluster
	return c, nil
}

func forecastHotplug(ctx context.Context, env *cmdutil.Env, c hotplug.Config) error {
	logger, err := env.Logger()
	if err != nil {
		return err
	}
	d := &hotplug.Daemon{Config: c, Cluster: &hotplugCluster{env: env}, Fstab: provision.Fstab(env), Keys: diskKeys(env), Log: logger}
	all, err := d.DryRun(ctx)
	if err != nil {
		return err
	}
	return env.Show(all, func(w io.Writer) error {
		if len(all) == 0 {
			_, err := fmt.Fprintln(w, "no attached disk matches the configuration")
			return err
		}
		return print.List(w, []string{"DISK", "ACTION", "REASON"}, all, func(f hotplug.Forecast) []string {
			return []string{f.Disk, f.Action, f.Reason}
		})
	})
}

func runHotplug(ctx context.Context, env *cmdutil.Env, c hotplug.Config) error {
	out := env.Err
	if c.LogFile != "" {
		file, err := openLog(c.LogFile)
		if err != nil {
			return fmt.Errorf("HOTPLUG_LOG_FILE: %w", err)
		}
		defer file.Close()
		out = io.MultiWriter(env.Err, file)
	}
	logger, err := env.LoggerTo(out)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(host.HotplugLock(env)), 0o755); err != nil {
		return err
	}
	lock, err := lockfile.Take(host.HotplugLock(env))
	if err != nil {
		return fmt.Errorf("cannot start: %w", err)
	}
	defer lock.Release()
	ctx, stop := daemon.UntilSignal(ctx)
	defer stop()
	cluster := &hotplugCluster{env: env, tier: c.Tier, log: logger}
	runner := cluster.runner(ctx)
	defer runner.Close()
	d := &hotplug.Daemon{Config: c, Cluster: cluster, Runner: runner, Fstab: provision.Fstab(env), Keys: diskKeys(env), Log: logger}
	d.MayMount = func(ctx context.Context, claim *drive.Claim, v drive.Volume, wasMounted bool) error {
		return provision.MayHotplug(ctx, env, claim, v, wasMounted)
	}
	d.Announce = func(ctx context.Context, device string, reason error) {
		announce.Unmounted(ctx, env, c.Cluster, device, reason)
	}
	d.Owner = func() (drive.Owner, error) { return provision.ThisOwner(env) }
	return d.Run(ctx, func() {
		daemon.PrintURLs(env, nil)
		if err := daemon.Notify(env.Getenv("NOTIFY_SOCKET"), daemon.Ready); err != nil {
			logger.Warn("cannot notify the service manager", "error", err)
		}
	})
}

// diskKeys returns the function by which the daemon gets the disk key whenever it needs it.
func diskKeys(env *cmdutil.Env) func(context.Context) (luks.Ring, error) {
	store := diskkey.Store{Layout: env.Layout()}
	return func(ctx context.Context) (luks.Ring, error) {
		if !store.Exists() {
			return nil, nil
		}
		return store.Keys(ctx)
	}
}

func openLog(path string) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	return os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o640)
}
