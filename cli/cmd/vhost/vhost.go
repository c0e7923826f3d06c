// Package vhost has the commands that serve volumes to this host's guests over vhost-user-blk.
package vhost

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"os/user"
	"strconv"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
	"pstorage/target/vhost/exports"
)

// Command returns the command vhost.
func Command(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "vhost", Short: "Serve volumes to local QEMU guests over vhost-user-blk",
		Long: `Manage the vhost-user-blk sockets of this host. QEMU shares a guest's memory with targetd through
such a socket, which takes less CPU time than NBD. Guests continue after a restart of targetd, and
can be migrated live.

Run these commands on the hypervisor, as the user that runs targetd.`,
		Example: `  pstorage -c pcs1 vhost export vm1
  pstorage -c pcs1 vhost exports
  pstorage -c pcs1 vhost unexport vm1`,
		Args: env.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(exportCommand(env), unexportCommand(env), exportsCommand(env))
	return cmd
}

func client(env *cmdutil.Env) exports.Client {
	return exports.Client{Dir: exports.Dir(env.Layout().Root, env.Cluster)}
}

// coded gives an error of the daemon its exit code.
func coded(err error) error {
	for kind, code := range map[error]int{
		exports.ErrInvalid: cmdutil.ExitUsage, exports.ErrNotFound: cmdutil.ExitNotFound,
		exports.ErrRefused: cmdutil.ExitRefused, exports.ErrUnavailable: cmdutil.ExitUnreachable,
	} {
		if errors.Is(err, kind) {
			return cmdutil.Coded(code, err)
		}
	}
	return err
}

type exportOptions struct {
	exports.Options
	owner string
}

func exportCommand(env *cmdutil.Env) *cobra.Command {
	var o exportOptions
	cmd := &cobra.Command{
		Use:   "export VOLUME[@SNAPSHOT] [--as NAME] [--owner USER] [--read-only]",
		Short: "Create a socket for a volume and print its libvirt XML",
		Long: `Create a vhost-user-blk socket for a volume or snapshot on this host, and print the libvirt XML and
the QEMU arguments that use it. Repeat the command to print them again.

The socket stays until you remove it, also across reboots. It follows the volume through renames,
and never leads to another volume that takes the name. Only its owner and root can connect.
Attachments, I/O limits and the rules of "pstorage nbd export" apply as to an NBD client on a Unix
socket.

For live migration, attach the volume to both hosts and export it on both.`,
		Example: `  pstorage -c pcs1 vhost export vm1
  pstorage -c pcs1 vhost export db/data@nightly --as backup --owner alice`,
		Args: cmdutil.Exactly("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: env.RunE(o.run),
	}
	f := cmd.Flags()
	f.StringVar(&o.Name, "as", "", "`NAME` of the export (default: the volume name, with - for each /)")
	f.StringVar(&o.owner, "owner", "", "`USER` that runs QEMU (default: libvirt-qemu or qemu if it exists, otherwise the current user)")
	f.BoolVar(&o.ReadOnly, "read-only", false, "make the export read-only")
	f.BoolVar(&o.MemorySlots, "memory-slots", false, "allow 256 guest memory regions instead of 8 (requires QEMU 10)")
	return cmd
}

func (o *exportOptions) run(ctx context.Context, env *cmdutil.Env, args []string) (err error) {
	if o.Owner, err = ownerID(o.owner); err != nil {
		return err
	}
	o.Volume = args[0]
	ctx, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	e, err := client(env).Add(ctx, o.Options)
	return cmdutil.Show(env, newGuestConfig(e), coded(err), printGuestConfig)
}

// ownerID resolves --owner. Only root can give a socket to another user.
func ownerID(name string) (int, error) {
	if id, err := strconv.ParseUint(name, 10, 31); err == nil {
		return int(id), nil
	}
	candidates := []string{name}
	if name == "" && os.Geteuid() == 0 {
		candidates = []string{"libvirt-qemu", "qemu"}
	}
	for _, candidate := range candidates {
		if u, err := user.Lookup(candidate); err == nil {
			return strconv.Atoi(u.Uid)
		}
	}
	if name != "" {
		return 0, cmdutil.Usagef("--owner %s: no such user", name)
	}
	return os.Geteuid(), nil
}

func ownerName(id int) string {
	if u, err := user.LookupId(strconv.Itoa(id)); err == nil {
		return u.Username
	}
	return strconv.Itoa(id)
}

func unexportCommand(env *cmdutil.Env) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use: "unexport NAME [--force]", Short: "Remove the socket of a volume",
		Long: `Remove a vhost-user-blk socket from this host. The command fails while a guest is connected. With
--force, that guest's I/O waits until the same volume is exported under the same name again.`,
		Example: "  pstorage -c pcs1 vhost unexport vm1",
		Args:    cmdutil.Exactly("NAME"),
		ValidArgsFunction: cmdutil.First(func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
			all, _ := client(env).List(cmd.Context()) // without targetd, there is nothing to complete
			return views.Map(all, func(e exports.Export) string { return e.Name }), cobra.ShellCompDirectiveNoFileComp
		}),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			ctx, cancel := context.WithTimeout(ctx, env.Timeout)
			defer cancel()
			name := exports.DefaultName(args[0])
			return env.Done(coded(client(env).Remove(ctx, name, force)), "removed export %s", name)
		}),
	}
	cmd.Flags().BoolVarP(&force, "force", "f", false, "disconnect the guests that use the socket")
	return cmd
}

func exportsCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "exports", Short: "List the sockets on this host",
		Long: "List the vhost-user-blk sockets on this host. PROBLEM shows why a guest's disk may be waiting or\n" +
			"failing.",
		Example: "  pstorage -c pcs1 vhost exports\n  pstorage -c pcs1 vhost exports --json",
		Args:    cmdutil.Exactly(),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, _ []string) error {
			ctx, cancel := context.WithTimeout(ctx, env.Timeout)
			defer cancel()
			all, err := client(env).List(ctx)
			return cmdutil.Show(env, all, coded(err), printExports)
		}),
	}
}

func printExports(w io.Writer, all []exports.Export) error {
	return print.List(w, []string{"EXPORT", "VOLUME", "MODE", "OWNER", ">CONNECTIONS", "SOCKET", "PROBLEM"}, all, func(e exports.Export) []string {
		mode := "rw"
		if e.ReadOnly {
			mode = "ro"
		}
		return []string{e.Name, e.Volume, mode, ownerName(e.Owner), strconv.Itoa(e.Connections), e.Socket, cmp.Or(e.Problem, "-")}
	})
}
