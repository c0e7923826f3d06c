package nbd

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/systemd"
	"pstorage/target/nbd/attach"
)

const (
	// defaultDeadTimeout is how long the requests of a mapped disk wait for a server.
	defaultDeadTimeout = 10 * time.Minute
	// maxConnections is how many connections a disk may have.
	maxConnections = 64
)

// mapOptions are the flags of map.
type mapOptions struct {
	servers     serversFlag
	connections int
	deadTimeout time.Duration
	foreground  bool
	attached    bool
	cache       daemon.CacheOptions
}

func mapCommand(env *cmdutil.Env) *cobra.Command {
	var o mapOptions
	cmd := &cobra.Command{
		Use: "map VOLUME[@SNAPSHOT] [--server ADDR] [--connections N]", Short: "Map a volume to a block device on this host",
		Long: `Map a volume or snapshot to a block device and print the device name. The command requires root.

A background process reconnects the device when a connection fails. If that process exits, map the
volume again to restart it without disturbing the device. The process logs to
` + attach.DefaultFolder + `/VOLUME.log.

If the server's host is detached from the volume, or another volume takes its name, the device fails
all requests and is removed once its users have closed it. With --while-attached, the same happens
as soon as the volume is deleted. That option requires this host to be attached (see "pstorage
attach") in the cluster given with -c.

With a read cache (-C), no NBD server is required: the background process serves the device itself
as a client of the cluster (-c). Each device needs its own cache file.

To map a volume at boot, enable pstorage-nbd@.service.`,
		Example: `  pstorage-nbd map demo
  pstorage-nbd map demo --server 10.0.0.1:10809,10.0.0.2:10809 --insecure-network --connections 4
  pstorage-nbd -c pcs1 map demo -C /mnt/ssd/demo.cache -R 16000`,
		Args: cmdutil.Exactly("VOLUME"), ValidArgsFunction: cmdutil.First(env.CompleteVolumes),
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd, env, strings.Trim(args[0], "/")) },
	}
	o.servers.add(cmd)
	o.cache.Add(cmd)
	flags := cmd.Flags()
	flags.IntVar(&o.connections, "connections", min(4, runtime.NumCPU()), "number of connections, if the server allows more than one")
	flags.DurationVar(&o.deadTimeout, "dead-timeout", defaultDeadTimeout, "time that requests wait for an unreachable server before they fail")
	flags.BoolVar(&o.foreground, "foreground", false, "run in the foreground until the device is unmapped")
	flags.BoolVar(&o.attached, "while-attached", false, "reconnect only while this host is attached to the volume")
	flags.StringVar(&env.LogLevel, "log-level", "info", "minimum log level: debug, info, warn or error")
	return cmd
}

func (o *mapOptions) run(cmd *cobra.Command, env *cmdutil.Env, name string) error {
	if err := o.check(env); err != nil {
		return err
	}
	if o.cache.Path != "" && cmd.Flags().Changed("server") {
		return cmdutil.Usagef("-C cannot be used with --server; configure the cache on the targetd that serves the volume, or omit --server")
	}
	if name == "" {
		return cmdutil.Usagef("a volume name is required")
	}
	if o.foreground {
		return o.supervise(cmd, env, name)
	}
	return mapInBackground(cmd.Context(), env, name)
}

func (o *mapOptions) check(env *cmdutil.Env) error {
	switch {
	case o.connections < 1 || o.connections > maxConnections:
		return cmdutil.Usagef("invalid --connections %d: must be between 1 and %d", o.connections, maxConnections)
	case o.deadTimeout < time.Second:
		return cmdutil.Usagef("invalid --dead-timeout %v: must be at least 1s", o.deadTimeout)
	}
	if err := o.cache.Check(); err != nil {
		return err
	}
	return o.servers.check(env)
}

// supervise maps a volume and stays as the disk's supervisor.
func (o *mapOptions) supervise(cmd *cobra.Command, env *cmdutil.Env, name string) error {
	h, err := daemon.KernelHost()
	if err != nil {
		return err
	}
	logger, err := env.Logger()
	if err != nil {
		return err
	}
	m := attach.Mapping{Volume: name, Servers: o.servers.addresses, Connections: o.connections, DeadTimeout: o.deadTimeout, Log: logger}
	if o.attached {
		m.Verify = func(ctx context.Context) error { return verifyAttached(ctx, env.Admin(), name) }
		if err := m.Verify(cmd.Context()); errors.Is(err, attach.ErrFenced) {
			return admin.Errorf(admin.Refused, "%s is not attached to this host; run \"pstorage attach\" first", name)
		} else if err != nil {
			return err
		}
	}
	if o.cache.Path != "" {
		return serveMapped(env, cmd, h, m, o.cache)
	}
	daemon.StaySmall(env, logger)
	daemon.Protect(env, logger)
	if err := daemon.LeaveDir(); err != nil {
		return err
	}
	ctx, stop := daemon.UntilSignal(cmd.Context())
	defer stop()
	return daemon.MapError(h.Map(ctx, m, func(r attach.Record) {
		fmt.Fprintln(env.Out, r.Device)
		if err := daemon.Notify(env.Getenv("NOTIFY_SOCKET"), "READY=1"); err != nil {
			logger.Warn("cannot notify the service manager", "error", err)
		}
	}))
}

// verifyAttached returns attach.ErrFenced unless this host is attached to the volume. A new volume
// does not inherit the attachments of a deleted one with the same name.
func verifyAttached(ctx context.Context, c *admin.Client, volume string) error {
	all, err := c.Attachments(ctx, volume, "")
	if err != nil && admin.CodeOf(err) != admin.NotFound {
		return err
	}
	if !slices.ContainsFunc(all, func(a views.Attachment) bool { return a.Local && a.State == "attached" }) {
		return fmt.Errorf("%w: %s was deleted, or is no longer attached to this host", attach.ErrFenced, volume)
	}
	return nil
}

// mapInBackground leaves a process behind that maps the volume, and is the disk's supervisor.
func mapInBackground(ctx context.Context, env *cmdutil.Env, name string) error {
	log := filepath.Join(attach.DefaultFolder, url.PathEscape(name)+".log")
	defer daemon.RepeatNoCache(env, log)()
	device, supervisor, err := daemon.StartInBackground(ctx, env, log, "--foreground")
	return env.Result(map[string]any{"device": device, "keeper": supervisor}, err, "%s", device)
}

type unmapOptions struct{ force bool }

func unmapCommand(env *cmdutil.Env) *cobra.Command {
	var o unmapOptions
	cmd := &cobra.Command{
		Use: "unmap VOLUME|DEVICE", Short: "Unmap the block device of a volume",
		Long: `Flush the block device of a mapped volume and remove it. The command fails if the device is mounted
or opened exclusively. If the server is unreachable, the command waits; press Ctrl-C to leave the
device mapped.

With --force, nothing is flushed, and processes that use the device get I/O errors.`,
		Example: "  pstorage-nbd unmap demo\n  pstorage-nbd unmap /dev/nbd0",
		Args:    cmdutil.Exactly("VOLUME or DEVICE"), ValidArgsFunction: completeMapped,
		RunE: env.RunE(o.run),
	}
	cmd.Flags().BoolVar(&o.force, "force", false, "unmap without flushing, even if the device is in use")
	return cmd
}

func (o *unmapOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	h, err := daemon.KernelHost()
	if err != nil {
		return err
	}
	h.Flush = daemon.FlushInChild(env)
	s, err := h.Unmap(ctx, args[0], o.force)
	if err != nil {
		return daemon.MapError(err)
	}
	env.Say("unmapped %s from %s", s.Volume, s.Device)
	return nil
}

// flushMappedCommand is the command that daemon.FlushInChild starts.
func flushMappedCommand(env *cmdutil.Env) *cobra.Command {
	var readOnly bool
	cmd := &cobra.Command{
		Use: daemon.FlushName + " DEVICE", Short: "Flush an unused block device", Hidden: true,
		Args: cmdutil.Exactly("DEVICE"),
		RunE: func(_ *cobra.Command, args []string) error {
			return daemon.MapError(attach.FlushUnused(args[0], readOnly))
		},
	}
	cmd.Flags().BoolVar(&readOnly, "read-only", false, "skip the flush because the device is read-only")
	return cmd
}

// unmapAtShutdownCommand is the command of pstorage-unmap.service.
func unmapAtShutdownCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "unmap-at-shutdown", Short: "Unmap the remaining devices if the host is shutting down", Hidden: true,
		Args: cmdutil.Exactly(),
		RunE: env.RunE(func(ctx context.Context, _ *cmdutil.Env, _ []string) error {
			if !systemd.ShuttingDown(ctx) {
				return nil
			}
			return daemon.UnmapOrphans(ctx)
		}),
	}
}

// completeMapped completes the names of mapped volumes.
func completeMapped(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	h, err := daemon.KernelHost()
	if err != nil || len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	all, _ := h.List()
	return views.Map(all, func(s attach.Status) string { return s.Volume }), cobra.ShellCompDirectiveNoFileComp
}
