package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"pstorage/cli/daemon"
	"pstorage/cli/print"
	"pstorage/cs/drive"
	"pstorage/cs/hotplug"
	"pstorage/meta/lockfile"
)

func (a *app) hotplugdCommand() *cobra.Command {
	var config string
	var dryRun bool
	cmd := &cobra.Command{
		Use: "hotplugd [--dry-run]", Short: "Make, start and stop chunk servers as disks are plugged in and pulled",
		Long: `Watch this machine's disks until SIGTERM, as /etc/pstorage/hotplug.config says. Without ENABLE_HOTPLUG=yes there, nothing is touched.

An empty disk that is plugged in is partitioned and formatted, and becomes a chunk server. A disk with the label pstorage-hotplug is mounted, and its chunk server is started. When a disk is pulled, its
chunk server is stopped. A disk that is in use, has other data or belongs to another cluster is left alone.`,
		Example: "  pstorage hotplugd --dry-run    # what it would do with each disk\n  systemctl enable --now pstorage-hotplugd",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.hotplugConfig(config)
			switch {
			case err != nil:
				return err
			case !c.Enabled && !dryRun:
				fmt.Fprintf(a.err, "hot plugging is off: set ENABLE_HOTPLUG=yes and HOTPLUG_CLUSTER in %s\n", a.hotplugFile(config))
				return daemon.Notify(a.env("NOTIFY_SOCKET"), daemon.Ready) // or the unit would count as failed
			case os.Geteuid() != 0:
				return coded(exitRefused, errors.New("only root can read and mount disks"))
			}
			if err := drive.CheckPrograms(c.Filesystem); err != nil {
				return err
			}
			if dryRun {
				return a.forecastHotplug(cmd, c)
			}
			return a.runHotplug(cmd, c)
		},
	}
	cmd.Flags().StringVar(&config, "config", "", "`FILE` instead of /etc/pstorage/hotplug.config")
	cmd.Flags().BoolVarP(&dryRun, "dry-run", "n", false, "say what would be done with each disk, and end")
	a.daemonFlags(cmd)
	return cmd
}

func (a *app) hotplugFile(given string) string {
	return cmp.Or(given, filepath.Join("/", a.prefix(), "etc/pstorage/hotplug.config"))
}

// hotplugConfig reads the configuration, and makes its cluster that of the command.
func (a *app) hotplugConfig(given string) (hotplug.Config, error) {
	if _, err := os.Stat(given); given != "" && err != nil {
		return hotplug.Config{}, coded(exitUsage, err)
	}
	c, err := hotplug.LoadConfig(a.hotplugFile(given))
	if err != nil {
		return c, coded(exitUsage, err)
	}
	if a.cluster != "" && c.Cluster != "" && a.cluster != c.Cluster {
		return c, usagef("-c names cluster %s, and HOTPLUG_CLUSTER names %s", a.cluster, c.Cluster)
	}
	a.cluster = cmp.Or(c.Cluster, a.cluster)
	c.Cluster = a.cluster
	return c, nil
}

func (a *app) forecastHotplug(cmd *cobra.Command, c hotplug.Config) error {
	logger, err := a.logger()
	if err != nil {
		return err
	}
	d := &hotplug.Daemon{Config: c, Cluster: &hotplugCluster{app: a, cmd: cmd}, Fstab: a.fstab(), Log: logger}
	all, err := d.DryRun(cmd.Context())
	if err != nil {
		return err
	}
	return a.show(all, func(w io.Writer) error {
		if len(all) == 0 {
			_, err := fmt.Fprintln(w, "the configuration selects no disk that is present")
			return err
		}
		var rows [][]string
		for _, f := range all {
			rows = append(rows, []string{f.Disk, f.Action, f.Reason})
		}
		return print.Table(w, []string{"DISK", "ACTION", "REASON"}, rows)
	})
}

func (a *app) runHotplug(cmd *cobra.Command, c hotplug.Config) error {
	out := a.err
	if c.LogFile != "" {
		file, err := openLog(c.LogFile)
		if err != nil {
			return fmt.Errorf("HOTPLUG_LOG_FILE: %w", err)
		}
		defer file.Close()
		out = io.MultiWriter(a.err, file)
	}
	logger, err := a.loggerTo(out)
	if err != nil {
		return err
	}
	// One daemon for each host, whatever the cluster: two would both take a new disk.
	run := filepath.Dir(a.layout().Run)
	if err := os.MkdirAll(run, 0o755); err != nil {
		return err
	}
	lock, err := lockfile.Take(filepath.Join(run, "hotplugd.lock"))
	if err != nil {
		return fmt.Errorf("cannot start: %w", err)
	}
	defer lock.Release()
	ctx, stop := daemon.UntilSignal(cmd.Context())
	defer stop()
	cluster := &hotplugCluster{app: a, cmd: cmd, tier: c.Tier, log: logger}
	runner := cluster.runner(ctx)
	defer runner.Close()
	d := &hotplug.Daemon{Config: c, Cluster: cluster, Runner: runner, Fstab: a.fstab(), Log: logger}
	return d.Run(ctx, func() {
		a.printURLs(nil)
		if err := daemon.Notify(a.env("NOTIFY_SOCKET"), daemon.Ready); err != nil {
			logger.Warn("service manager", "error", err)
		}
	})
}

func openLog(path string) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	return os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o640)
}
