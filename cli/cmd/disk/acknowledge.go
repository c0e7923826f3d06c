package disk

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
)

func acknowledgeCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "acknowledge HOST:DISK", Short: "Accept a disk's S.M.A.R.T. warning until it gets worse",
		Long: `Clear the condition disk-smart of a disk that you keep in use. DISK is the device name that stat
shows, or the serial number. The warning returns when a counter or the wear rises, or when there is
a new finding. A disk that predicts its own failure cannot be acknowledged.`,
		Example: "  pstorage disk acknowledge node1:sdb",
		Args:    cmdutil.Exactly("HOST:DISK"),
		RunE: env.RunE(func(ctx context.Context, env *cmdutil.Env, args []string) error {
			d, err := admin.AcknowledgeDisk(ctx, env.Admin(), args[0])
			return env.Result(d, err, "%s", d.Acknowledgment())
		}),
	}
}
