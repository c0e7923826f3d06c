// Package mirror has the commands that replicate volumes to a second cluster.
package mirror

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// Command returns `pstorage mirror`.
func Command(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "mirror", Short: "Replicate volumes to a second cluster, and fail over",
		Long: `Replicate groups of volumes asynchronously to a cluster at another site. Pair the clusters with
invite and join, and then create a mirror. The secondary site always holds a complete snapshot of
all volumes of the mirror, taken at one moment.

For a planned failover, run demote at the primary site and promote at the secondary. If the primary
site is lost, run promote --force.`,
		Example: `  pstorage -c east mirror invite west --address 192.0.2.1,192.0.2.2 >token
  pstorage -c west mirror join east --address 198.51.100.1,198.51.100.2 --token-file token
  pstorage -c east mirror create shop db wal --peer west --interval 1m`,
		Args: env.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(inviteCommand(env), joinCommand(env), peersCommand(env), setPeerCommand(env), unpairCommand(env),
		createCommand(env), setCommand(env), statusCommand(env), syncCommand(env), cloneCommand(env),
		demoteCommand(env), promoteCommand(env), resyncCommand(env), removeCommand(env))
	return cmd
}

func completeMirror(env *cmdutil.Env) cobra.CompletionFunc {
	return cmdutil.First(cmdutil.CompleteFrom(env, (*admin.Client).Mirrors, func(m views.Mirror) string { return m.Name }))
}

type settingsFlags struct {
	cmd       *cobra.Command
	interval  string
	bandwidth uint64
}

func (f *settingsFlags) add(cmd *cobra.Command, defaultInterval string) {
	f.cmd = cmd
	cmd.Flags().StringVar(&f.interval, "interval", "", "replicate every `TIME`, from 1m to 30d"+defaultInterval)
	cmdutil.BandwidthFlag(cmd, &f.bandwidth, "send at most `SIZE` compressed bytes per second, such as 10M; 0 is unlimited")
}

func (f *settingsFlags) parse() (s admin.MirrorSettings, err error) {
	if f.cmd.Flags().Changed("interval") {
		interval, err := admin.ParseLifetime(f.interval)
		if err != nil {
			return s, cmdutil.Usagef("invalid --interval %q: use a duration such as 5m or 1d", f.interval)
		}
		s.Interval = &interval
	}
	if f.cmd.Flags().Changed("bwlimit") {
		s.Bandwidth = &f.bandwidth
	}
	return s, nil
}

func createCommand(env *cmdutil.Env) *cobra.Command {
	var peer string
	var flags settingsFlags
	cmd := &cobra.Command{
		Use: "create NAME VOLUME... --peer PEER", Short: "Start replicating a group of volumes",
		Long: `Create a mirror of volumes, files or directories, with this site as its primary. The peer creates
them under the same names, which must not exist there. The mirror follows a directory: whatever is
created, renamed or deleted in it is replicated with the next snapshot.

The first synchronization runs in the background. Use "mirror sync" to wait for it.`,
		Example: "  pstorage -c east mirror create shop db wal --peer west --interval 1m --bwlimit 20M\n  pstorage -c east mirror create guests vms --peer west",
		Args:    cmdutil.AtLeast("NAME", "VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			settings, err := flags.parse()
			if err != nil {
				return err
			}
			if peer == "" {
				return cmdutil.Usagef("--peer is required (mirror peers lists the names)")
			}
			m, err := env.Admin().CreateMirror(ctx, args[0], peer, args[1:], settings)
			return env.Result(m, err, "created mirror %s of %s to %s", m.Name, strings.Join(mirrored(m), ", "), m.Peer)
		}),
	}
	cmd.Flags().StringVar(&peer, "peer", "", "replicate to the paired cluster `PEER`")
	_ = cmd.RegisterFlagCompletionFunc("peer", completePeers(env))
	flags.add(cmd, " (default 5m)")
	return cmd
}

// mirrored returns the followed paths of a mirror, and its other volumes.
func mirrored(m views.Mirror) []string {
	return slices.Concat(m.Followed, slices.DeleteFunc(slices.Clone(m.Volumes), func(volume string) bool {
		return slices.ContainsFunc(m.Followed, func(f string) bool { return volume == f || strings.HasSuffix(f, "/") && strings.HasPrefix(volume, f) })
	}))
}

func setCommand(env *cmdutil.Env) *cobra.Command {
	var flags settingsFlags
	var accept bool
	cmd := &cobra.Command{
		Use: "set NAME", Short: "Change the interval or the bandwidth limit of a mirror",
		Long:    "Change the settings of a mirror at its primary site. A new limit also applies to a running transfer.",
		Example: "  pstorage -c east mirror set shop --interval 15m --bwlimit 0",
		Args:    cmdutil.Exactly("NAME"), ValidArgsFunction: completeMirror(env),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			settings, err := flags.parse()
			if err != nil {
				return err
			}
			var m views.Mirror
			if settings != (admin.MirrorSettings{}) {
				m, err = env.Admin().SetMirror(ctx, args[0], settings)
			} else if !accept {
				return cmdutil.Usagef("specify --interval or --bwlimit")
			}
			if accept && err == nil {
				m, err = env.Admin().AcceptUnmirrored(ctx, args[0])
			}
			return env.Result(m, err, "changed mirror %s", m.Name)
		}),
	}
	flags.add(cmd, "")
	cmd.Flags().BoolVar(&accept, "accept-unmirrored", false, "stop warning about new volumes that have taken mirrored names")
	return cmd
}

func statusCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "status [NAME]", Aliases: []string{"list"}, Short: "Show the role, state and lag of mirrors",
		Long: `List the mirrors, or show the details of one. The lag is the age of the newest snapshot that both
sites have. A forced failover loses the writes of that period.`,
		Example: "  pstorage -c east mirror status\n  pstorage -c west mirror status shop --json",
		Args:    cmdutil.AtMost(1), ValidArgsFunction: completeMirror(env),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			if len(args) == 0 {
				all, err := env.Admin().Mirrors(ctx)
				return cmdutil.Show(env, all, err, print.MirrorTable)
			}
			m, err := env.Admin().Mirror(ctx, args[0])
			return cmdutil.Show(env, m, err, print.Mirror)
		}),
	}
}

// waitFlag adds --no-wait, and reports the progress.
func waitFlag(env *cmdutil.Env, cmd *cobra.Command, w *admin.MirrorWait) {
	cmd.Flags().BoolVar(&w.NoWait, "no-wait", false, "return without waiting for the transfer")
	progress := env.NewProgress()
	w.Progress = func(done, total int64) { progress.Bytes("transferring", done, total) }
}

func syncCommand(env *cmdutil.Env) *cobra.Command {
	var wait admin.MirrorWait
	cmd := &cobra.Command{
		Use: "sync NAME", Short: "Replicate a mirror now",
		Long: `Take a snapshot at the primary site and wait until the secondary has it. A front end does the work,
so the transfer continues if you interrupt the command.`,
		Example: "  pstorage -c east mirror sync shop",
		Args:    cmdutil.Exactly("NAME"), ValidArgsFunction: completeMirror(env),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			m, err := env.Admin().SyncMirror(ctx, args[0], wait)
			if wait.NoWait {
				return env.Result(m, err, "requested a synchronization of mirror %s", m.Name)
			}
			return env.Result(m, err, "replicated mirror %s to %s as snapshot %s", m.Name, m.Peer, m.Snapshot)
		}),
	}
	waitFlag(env, cmd, &wait)
	return cmd
}

func cloneCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "clone NAME DIR", Short: "Clone the latest replicated snapshot for a recovery drill",
		Long: `Clone every volume of a mirror from the newest snapshot that both sites have. The clone of VOLUME is
named DIR/VOLUME. The clones are writable and consistent with each other, and replication continues.
Delete them with rm when you are done.`,
		Example: "  pstorage -c west mirror clone shop drill",
		Args:    cmdutil.Exactly("NAME", "DIR"), ValidArgsFunction: completeMirror(env),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			clones, err := env.Admin().CloneMirror(ctx, args[0], args[1])
			return cmdutil.Show(env, map[string][]string{"volumes": clones}, err, func(w io.Writer, _ map[string][]string) error {
				_, err := io.WriteString(w, "created "+strings.Join(clones, ", ")+"\n")
				return err
			})
		}),
	}
}
