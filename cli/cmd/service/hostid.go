package service

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/meta/discovery"
)

type hostIDOptions struct {
	renew bool
}

// HostIDCommand returns `pstorage host-id`.
func HostIDCommand(env *cmdutil.Env) *cobra.Command {
	var o hostIDOptions
	cmd := &cobra.Command{
		Use: "host-id", Short: "Show this machine's identity, or give a copied machine one of its own",
		Long: `Show the identity by which clusters know this machine, whatever its name and addresses are. iSCSI targets are registered under it. It is made once, and kept below /var/lib/pstorage.

A machine that was cloned has the identity of the original. While both live, the second that starts its target daemon serves no targets. --new gives this machine an identity
of its own; then restart its target daemon. Targets stay with the original.`,
		Example: "  pstorage host-id\n  pstorage host-id --new && systemctl restart pstorage-targetd    # on the copy",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	cmd.Flags().BoolVar(&o.renew, "new", false, "make another identity")
	return cmd
}

func (o *hostIDOptions) run(_ context.Context, env *cmdutil.Env, _ []string) error {
	get := discovery.MachineID
	if o.renew {
		get = discovery.RenewMachineID
	}
	id, err := get(env.Layout())
	if err != nil {
		return fmt.Errorf("this machine's identity: %w", err)
	}
	return env.Print(map[string]string{"host_id": id}, "%s", id)
}
