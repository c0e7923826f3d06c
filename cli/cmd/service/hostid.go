package service

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cs/drive"
	"pstorage/meta/discovery"
)

type hostIDOptions struct {
	renew bool
}

// HostIDCommand returns `pstorage host-id`.
func HostIDCommand(env *cmdutil.Env) *cobra.Command {
	var o hostIDOptions
	cmd := &cobra.Command{
		Use: "host-id", Short: "Show or regenerate this host's identity",
		Long: `Show the identity by which clusters recognize this host, regardless of its name and addresses. iSCSI
targets are registered under this identity. It is generated once and stored in /var/lib/pstorage.

A cloned host has the same identity as the original. While both are running, the one that starts
targetd second serves no targets. Run this command with --new on the clone, and then restart its
targetd. Existing targets remain with the original host.`,
		Example: "  pstorage host-id\n  pstorage host-id --new && systemctl restart pstorage-targetd    # on the clone",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().BoolVar(&o.renew, "new", false, "generate a new identity")
	return cmd
}

func (o *hostIDOptions) run(_ context.Context, env *cmdutil.Env, _ []string) error {
	id, err := discovery.MachineID(env.Layout())
	if old := id; o.renew {
		if id, err = discovery.RenewMachineID(env.Layout()); err == nil {
			if err := drive.ChangeOwnerID(old, id); err != nil {
				env.Warn([]string{fmt.Sprintf(`cannot update the owner of a disk: %v; after the next boot, run "pstorage unlock --take-over" `+
					"with its mount point", err)})
			}
		}
	}
	if err != nil {
		return fmt.Errorf("cannot get this host's identity: %w", err)
	}
	return env.Print(map[string]string{"host_id": id}, "%s", id)
}
