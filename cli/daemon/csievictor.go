package daemon

import (
	"io"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/csi"
	"pstorage/admin/csi/evict"
	"pstorage/cli/cmdutil"
	"pstorage/internal/kubeapi"
)

// CSIEvictorCommand returns the command csi-evictor.
func CSIEvictorCommand(env *cmdutil.Env) *cobra.Command {
	config := evict.Config{Driver: csi.DriverName}
	cmd := &cobra.Command{
		Use: "csi-evictor", Short: "Move Kubernetes pods and their volumes off unreachable nodes",
		Long: `Watch the nodes of a Kubernetes cluster until SIGTERM, and force-delete the pods that use pstorage
volumes on an unreachable node. Kubernetes then fences the node off those volumes and starts the
pods elsewhere. The Helm chart runs this daemon if evictor.enabled is set.

A pod is deleted only if it has a controller, and all of its persistent volumes are pstorage volumes
other than ReadWriteMany. Nothing is deleted while more than half of the nodes are not ready.

The daemon must run in a pod. It uses the pod's service account and does not connect to the pstorage
cluster. Several instances can run at once.`,
		Example: "  pstorage csi-evictor --delay 30s",
		Args:    cmdutil.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if config.Delay < 0 {
				return cmdutil.Usagef("invalid --delay %v: must not be negative", config.Delay)
			}
			if config.Logger, err = (Process{Env: env}).logger(io.Discard); err != nil {
				return err
			}
			if config.API, err = kubeapi.InCluster(env.Getenv, kubeapi.AccountDirectory); err != nil {
				return err
			}
			ctx, stop := UntilSignal(cmd.Context())
			defer stop()
			PrintURLs(env, []string{})
			evict.Run(ctx, config)
			return nil
		},
	}
	cmd.Flags().DurationVar(&config.Delay, "delay", 10*time.Second, "`TIME` to wait after Kubernetes has marked a node as unreachable")
	cmd.Flags().StringVar(&env.LogLevel, "log-level", "info", "minimum `LEVEL` to log: debug, info, warn or error")
	return cmd
}
