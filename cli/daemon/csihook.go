package daemon

import (
	"github.com/spf13/cobra"

	"pstorage/admin/csi"
	"pstorage/cli/cmdutil"
	"pstorage/internal/kubeapi"
)

// CSIHookCommand returns the hidden command csi-hook, which the Helm chart runs around an upgrade.
func CSIHookCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "csi-hook pre|post NAMESPACE CHECKSUM", Short: "Keep Helm from waiting for new data path pods", Hidden: true,
		Long: `Label the data path pods as up to date before an upgrade (pre), or remove that label (post).
CHECKSUM identifies the new pod template. The command must run in a pod.`,
		Example: "  pstorage csi-hook pre pstorage aa17c284",
		Args:    cmdutil.Exactly("pre|post", "NAMESPACE", "CHECKSUM"),
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := kubeapi.InCluster(env.Getenv, kubeapi.AccountDirectory)
			if err != nil {
				return err
			}
			switch hook := (csi.UpgradeHook{API: api, Namespace: args[1]}); args[0] {
			case "pre":
				return hook.Begin(cmd.Context(), args[2])
			case "post":
				return hook.End(cmd.Context())
			}
			return cmdutil.Usagef("invalid phase %q: must be pre or post", args[0])
		},
	}
}
