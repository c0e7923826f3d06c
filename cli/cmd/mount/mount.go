// Package mount has the mount command, which is also the helper of mount(8).
package mount

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/host"
	"pstorage/internal/lockfile"
	"pstorage/internal/retry"
	"pstorage/meta/discovery"
	"pstorage/target/fuse"
)

// mountCommandFlags are the flags of mount.
type mountCommandFlags struct {
	source     string // what the list of mounts shows as the device: as in /etc/fstab, by which mount(8) finds it
	options    []string
	foreground bool
	metrics    string
	fake       bool
	mountOptions
}

// Command returns `pstorage mount`.
func Command(env *cmdutil.Env) *cobra.Command {
	f := &mountCommandFlags{}
	var forever time.Duration
	cmd := &cobra.Command{
		Use: "mount [pstorage://CLUSTER] DIR", Short: "Mount the cluster as a file system",
		Long: `Mount the cluster on DIR, where its volumes and directories appear as files and directories. The
command requires root and is also installed as "pstorage-mount".

A background process serves the mount until you run umount, and logs to /var/log/pstorage/CLUSTER.
Use -C to add a read cache. When the cluster is full, writes wait for free space unless you pass
--fail-on-nospace.

To mount the cluster at boot, add a line like the first example to /etc/fstab, or enable
pstorage-mount@.service.`,
		Example: `  pstorage://pcs1 /pstorage/pcs1 fuse.pstorage ` + host.FstabOptions + ` 0 0
  pstorage-mount -c pcs1 /pstorage/pcs1
  pstorage-mount -c pcs1 /pstorage/pcs1 -C /mnt/ssd/pcs1.cache -R 64000
  umount /pstorage/pcs1`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 2 {
				return nil
			}
			return cmdutil.Exactly("DIR")(nil, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("fail-on-nospace") {
				f.noSpace = &forever
			}
			return mount(env, cmd, f, args)
		},
	}
	flags := cmd.Flags()
	flags.StringArrayVarP(&f.options, "options", "o", nil, "comma-separated mount `OPTIONS` as in /etc/fstab, such as ro or noexec")
	flags.DurationVar(&forever, "fail-on-nospace", 0,
		"fail writes to a full cluster after `TIME`, or immediately if no time is given")
	flags.Lookup("fail-on-nospace").NoOptDefVal = "0s"
	flags.BoolVar(&f.foreground, "foreground", false, "run in the foreground until DIR is unmounted")
	flags.StringVar(&env.LogLevel, "log-level", "info", "minimum log level: debug, info, warn or error")
	f.cache.Add(cmd)
	cmdutil.MetricsFlag(cmd, &f.metrics)
	f.addHelperFlags(cmd)
	return cmd
}

// addHelperFlags adds what mount(8) passes to its helpers.
func (f *mountCommandFlags) addHelperFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVarP(&f.fake, "fake", "f", false, "validate the options without mounting")
	flags.StringP("types", "t", "", "file system type")
	for name, short := range map[string]string{"sloppy": "s", "no-mtab": "n", "verbose": "v"} {
		flags.BoolP(name, short, false, "accepted for compatibility with mount(8)")
		_ = flags.MarkHidden(name)
	}
	_ = flags.MarkHidden("fake")
	_ = flags.MarkHidden("types")
}

// mount checks the command line, and serves the mount or starts the process that does.
func mount(env *cmdutil.Env, cmd *cobra.Command, f *mountCommandFlags, args []string) error {
	f.flags = unix.MS_NOSUID | unix.MS_NODEV
	for _, text := range f.options {
		if err := f.parse(text); err != nil {
			return err
		}
	}
	if err := f.cache.Check(); err != nil {
		return err
	}
	if f.remount {
		return f.remountOn(args[len(args)-1])
	}
	if len(args) == 2 {
		if f.source = args[0]; !host.Use(env, strings.TrimPrefix(f.source, host.SourcePrefix)) {
			return cmdutil.Usagef("%s and -c specify different clusters", f.source)
		}
	}
	dir, err := filepath.Abs(args[len(args)-1])
	if err != nil {
		return err
	}
	mds, err := env.Admin().Addresses()
	if err != nil || f.fake {
		return err
	}
	if f.source == "" {
		f.source = host.SourcePrefix + cmp.Or(env.Cluster, discovery.ServerAddress(mds[0]))
	}
	if f.foreground {
		return serveMount(env, cmd, f, dir, mds)
	}
	if err := clearDir(cmd.Context(), dir); err != nil {
		return err
	}
	log := filepath.Join(env.Layout().Log, "mount-"+url.PathEscape(dir)+".log")
	defer daemon.RepeatNoCache(env, log)()
	_, _, err = daemon.StartInBackground(cmd.Context(), env, log, "--foreground")
	return err
}

// remountOn changes the flags of an existing mount. The options of its process stay as they are.
func (f *mountCommandFlags) remountOn(dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil || f.fake {
		return err
	}
	all, err := mountinfo.GetMounts(nil)
	if err != nil {
		return err
	}
	if m := host.MountAt(all, dir); m.Mountpoint != dir || m.FSType != fuse.TypeName {
		return cmdutil.Usagef("cannot remount %s: no cluster is mounted there", dir)
	}
	err = unix.Mount("", dir, "", f.flags|unix.MS_REMOUNT, "")
	if errors.Is(err, unix.EBUSY) {
		return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("cannot remount %s read-only: files are open for writing; close them first", dir))
	}
	if err != nil {
		return fmt.Errorf("remount %s: %w", dir, err)
	}
	return nil
}

// clearDir makes sure that a directory can be mounted on. It takes away a mount of this program
// whose process has ended.
func clearDir(ctx context.Context, dir string) error {
	all, err := mountinfo.GetMounts(nil)
	if err != nil {
		return err
	}
	if m := host.MountAt(all, dir); m.Mountpoint != dir || m.FSType != fuse.TypeName {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			return cmdutil.Usagef("mount point %s does not exist or is not a directory", dir)
		}
		return nil
	}
	if !connectionEnded(ctx, dir) {
		return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%s is already mounted; run umount first, or umount -f if it does not respond", dir))
	}
	return unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
}

// probeTimeout is how long an existing mount may take to answer.
const probeTimeout = 3 * time.Second

// connectionEnded reports whether the process that served a mount is gone. Another process looks,
// since nothing can end one that waits for a server which hangs.
func connectionEnded(ctx context.Context, dir string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	ended := make(chan bool, 1)
	go func() {
		look := exec.Command("stat", "--file-system", "--", dir)
		look.Env = append(os.Environ(), "LC_ALL=C")
		said, _ := look.CombinedOutput()
		ended <- strings.Contains(strings.ToLower(string(said)), unix.ENOTCONN.Error())
	}()
	select {
	case is := <-ended:
		return is
	case <-ctx.Done():
		return false
	}
}

// serveMount serves a mount until it is unmounted.
func serveMount(env *cmdutil.Env, cmd *cobra.Command, f *mountCommandFlags, dir string, mds []string) error {
	logger, err := env.Logger()
	if err != nil {
		return err
	}
	if err := daemon.SurvivePressure(); err != nil {
		logger.Info("missing privilege; I/O may hang under memory pressure", "error", err)
	}
	if err := errors.Join(clearDir(cmd.Context(), dir), daemon.LeaveDir()); err != nil {
		return err
	}
	state := host.MountState(env, dir)
	if err := cmdutil.MakeDir(state); err != nil {
		return err
	}
	lock, err := awaitLock(cmd.Context(), filepath.Join(state, host.LockName))
	if err != nil {
		return err
	}
	defer lock.Release()
	if err := host.RecordMountServers(env, state); err != nil {
		return err
	}
	// Each request under way has a buffer for the longest one. With a limit below that, the collector
	// would run all the time while hundreds of requests wait.
	const likeServices = 4
	d := daemon.Process{Env: env, Cluster: env.Cluster, Name: dir, Services: likeServices, Metrics: f.metrics, Until: context.WithCancel}
	return d.Run(cmd, func(ctx context.Context, h daemon.Runtime) (*daemon.Service, error) {
		return startMount(ctx, env, h, f, dir, state, mds)
	})
}

// awaitLock takes the lock of a mount's state. The process of the last mount may still be closing
// its files.
func awaitLock(ctx context.Context, path string) (lock *lockfile.Lock, err error) {
	for end := time.Now().Add(2 * daemon.CloseTimeout); time.Now().Before(end); {
		if lock, err = lockfile.Take(path); !errors.Is(err, lockfile.ErrHeld) {
			return lock, err
		}
		if err := retry.Sleep(ctx, 100*time.Millisecond); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("the previous mount process is still running: %w", err)
}
