package nbd

import (
	"context"
	"fmt"
	"net/url"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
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
	cache       daemon.CacheOptions
}

func mapCommand(env *cmdutil.Env) *cobra.Command {
	var o mapOptions
	cmd := &cobra.Command{
		Use: "map VOLUME[@SNAPSHOT] [--server ADDR] [--connections N]", Short: "Make a volume a disk of this host",
		Long: `Make a volume a disk of this host and print its name. A process is left behind that sees to its connections; what it has to say is in
` + attach.DefaultFolder + `/VOLUME.log. If that process has ended, map the volume again: the disk stays as it is, and is looked after again.

With a read cache (-C) no server is needed: that process serves the disk itself, as a client of the cluster (-c). Each disk needs a file of its own.

For a disk at every boot use the unit pstorage-nbd@.service, which runs it in the foreground.`,
		Example: `  pstorage-nbd map demo
  pstorage-nbd map demo --server 10.0.0.1:10809,10.0.0.2:10809 --insecure-network --connections 4
  pstorage-nbd -c pcs1 map demo -C /mnt/ssd/demo.cache -R 16000`,
		Args: cmdutil.Exactly("VOLUME"), ValidArgsFunction: cmdutil.First(env.CompleteVolumes),
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd, env, strings.Trim(args[0], "/")) },
	}
	o.servers.add(cmd)
	o.cache.Add(cmd)
	flags := cmd.Flags()
	flags.IntVar(&o.connections, "connections", min(4, runtime.NumCPU()), "how many connections the disk has, if the server allows several")
	flags.DurationVar(&o.deadTimeout, "dead-timeout", defaultDeadTimeout, "how long the disk's requests wait when no server can be reached; then they fail")
	flags.BoolVar(&o.foreground, "foreground", false, "stay until the disk is unmapped")
	flags.StringVar(&env.LogLevel, "log-level", "info", "least important lines to log: debug, info, warn, error")
	return cmd
}

func (o *mapOptions) run(cmd *cobra.Command, env *cmdutil.Env, name string) error {
	if err := o.check(env); err != nil {
		return err
	}
	if o.cache.Path != "" && cmd.Flags().Changed("server") {
		return cmdutil.Usagef("-C and --server exclude each other: give the cache to the targetd that serves the disk, or leave --server out")
	}
	if name == "" {
		return cmdutil.Usagef("a volume needs a name")
	}
	if o.foreground {
		return o.supervise(cmd, env, name)
	}
	return mapInBackground(cmd.Context(), env, name)
}

func (o *mapOptions) check(env *cmdutil.Env) error {
	switch {
	case o.connections < 1 || o.connections > maxConnections:
		return cmdutil.Usagef("--connections %d: must be 1 to %d", o.connections, maxConnections)
	case o.deadTimeout < time.Second:
		return cmdutil.Usagef("--dead-timeout %v: must be at least 1s", o.deadTimeout)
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
	if o.cache.Path != "" {
		return serveMapped(env, cmd, h, m, o.cache)
	}
	if err := daemon.LeaveDir(); err != nil {
		return err
	}
	ctx, stop := daemon.UntilSignal(cmd.Context())
	defer stop()
	return daemon.MapError(h.Map(ctx, m, func(r attach.Record) {
		fmt.Fprintln(env.Out, r.Device)
		if err := daemon.Notify(env.Getenv("NOTIFY_SOCKET"), "READY=1"); err != nil {
			logger.Warn("the service manager was not told", "error", err)
		}
	}))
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
		Use: "unmap VOLUME|DEVICE", Short: "Take a mapped volume's disk away",
		Long: `Flush a mapped volume's disk and take it away. This is refused while it is mounted, or a program has it open exclusively, and waits for a server that is away; ctrl-C leaves
the disk as it is. With --force nothing is flushed, and whoever uses the disk gets I/O errors.`,
		Example: "  pstorage-nbd unmap demo\n  pstorage-nbd unmap /dev/nbd0",
		Args:    cmdutil.Exactly("VOLUME or DEVICE"), ValidArgsFunction: completeMapped,
		RunE: env.RunE(o.run),
	}
	cmd.Flags().BoolVar(&o.force, "force", false, "although it is in use, and without flushing it")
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
	env.Say("%s is not mapped to %s any more.", s.Volume, s.Device)
	return nil
}

// flushMappedCommand is the command that daemon.FlushInChild starts.
func flushMappedCommand(env *cmdutil.Env) *cobra.Command {
	var readOnly bool
	cmd := &cobra.Command{
		Use: daemon.FlushName + " DEVICE", Short: "Flush a disk that nobody uses", Hidden: true,
		Args: cmdutil.Exactly("DEVICE"),
		RunE: func(_ *cobra.Command, args []string) error {
			return daemon.MapError(attach.FlushUnused(args[0], readOnly))
		},
	}
	cmd.Flags().BoolVar(&readOnly, "read-only", false, "there is nothing to flush")
	return cmd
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
