package volume

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

const hostUsage = "`NAME` or ID of the host (default: this host)"

// checkHost refuses an empty --host, as from an unset variable, which would select the wrong host.
func checkHost(cmd *cobra.Command, _ []string) error {
	if host := cmd.Flag("host"); host.Changed && host.Value.String() == "" {
		return cmdutil.Usagef("--host is empty; omit it to select this host")
	}
	return nil
}

// AttachCommand returns the command attach.
func AttachCommand(env *cmdutil.Env) *cobra.Command {
	var o admin.AttachOptions
	cmd := &cobra.Command{
		Use: "attach VOLUME", Short: "Allow a host to serve a volume",
		Long: `Record that a host may serve a volume. Several attached hosts can serve it at the same time, as a
live migration requires. While a volume has attached hosts, no other host can write to it, unless the
attribute multi-attach is on.

The command does not create a local disk; use "pstorage nbd map" for that. It can be repeated.

Before you attach a host that was detached by force, make sure that its old clients have exited.
Otherwise they can reconnect and write outdated data.`,
		Example: `  pstorage -c pcs1 attach vm1
  pstorage -c pcs1 attach vm1 --host b2
  pstorage -c pcs1 attach vm1 --fence-dead    # restart a guest whose host has failed`,
		Args: cmdutil.Exactly("VOLUME"), ValidArgsFunction: env.CompleteVolumes, PreRunE: checkHost,
		RunE: func(cmd *cobra.Command, args []string) error {
			a, err := env.Admin().Attach(cmd.Context(), args[0], o)
			return env.Result(a, err, "attached %s to host %s", a.Volume, a.Host)
		},
	}
	cmd.Flags().StringVar(&o.Host, "host", "", hostUsage)
	cmd.Flags().BoolVar(&o.ReadOnly, "read-only", false, "let the host's clients only read")
	cmd.Flags().BoolVar(&o.FenceDead, "fence-dead", false, "first detach other hosts whose targetd and CSI daemons have been silent for 6 seconds")
	return cmd
}

// DetachCommand returns the command detach.
func DetachCommand(env *cmdutil.Env) *cobra.Command {
	var o admin.DetachOptions
	cmd := &cobra.Command{
		Use: "detach VOLUME", Short: "Fence a host off a volume",
		Long: `Bar a host from a volume until it is attached again. Once the command has succeeded, no write from
that host takes effect, even if the host was frozen or disconnected and comes back later. The host
need not have been attached.

The command refuses while the host has the volume open, unless you specify --force. Fencing an
unresponsive host takes about 6 seconds. If the command fails or is interrupted, repeat it.`,
		Example: `  pstorage -c pcs1 detach vm1
  pstorage -c pcs1 detach vm1 --host b1 --force
  pstorage -c pcs1 detach vm1 --host b1 --forget`,
		Args: cmdutil.Exactly("VOLUME"), ValidArgsFunction: env.CompleteVolumes, PreRunE: checkHost,
		RunE: func(cmd *cobra.Command, args []string) error {
			a, err := env.Admin().Detach(cmd.Context(), args[0], o)
			return env.Result(a, err, "detached %s from host %s", a.Volume, a.Host)
		},
	}
	cmd.Flags().StringVar(&o.Host, "host", "", hostUsage)
	cmd.Flags().BoolVarP(&o.Force, "force", "f", false, "detach even if the host has the volume open; its clients get I/O errors")
	cmd.Flags().BoolVar(&o.Forget, "forget", false, "delete the host's record afterwards, so that it is no longer barred (not with --force)")
	return cmd
}

// AttachmentsCommand returns the command attachments.
func AttachmentsCommand(env *cmdutil.Env) *cobra.Command {
	var host string
	cmd := &cobra.Command{
		Use: "attachments [VOLUME]", Short: "List the hosts that are attached to volumes",
		Long: `List the hosts that are attached to a volume, or to any volume, and those that are barred from it.

STATE is attached, detached, or detaching. A detaching host cannot open the volume, but its earlier
writes may still take effect; repeat "pstorage detach" to complete the fencing. USE is holder if the
host has the volume's lease, and forwarding if it sends its requests to the holder.`,
		Example: "  pstorage -c pcs1 attachments vm1\n  pstorage -c pcs1 attachments --host b1",
		Args:    cmdutil.AtMost(1), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error {
			return listAttachments(cmd.Context(), env, append(args, "")[0], host)
		},
	}
	cmd.Flags().StringVar(&host, "host", "", "list only the host with this `NAME` or ID")
	return cmd
}

func listAttachments(ctx context.Context, env *cmdutil.Env, volume, host string) error {
	list, err := env.Admin().Attachments(ctx, volume, host)
	if err != nil {
		return err
	}
	return env.Show(list, func(w io.Writer) error {
		if len(list) == 0 {
			env.Say("no attachments")
			return nil
		}
		return print.List(w, []string{"VOLUME", "HOST", "STATE", "MODE", "USE", "HOST ID"}, list, func(a views.Attachment) []string {
			return []string{a.Volume, a.Host, a.State, a.Mode(), a.Use, a.HostID}
		})
	})
}
