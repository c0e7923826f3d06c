package hosts

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
)

type cleanOptions struct {
	plan    plan.Options
	abandon []string
}

func cleanCommand(env *cmdutil.Env) *cobra.Command {
	var o cleanOptions
	cmd := &cobra.Command{
		Use: "clean", Short: "Delete a retired host's servers and free its disks",
		Long: `Clean this host after "host remove". Run the command as root on the retired host. It stops and
disables the daemons, deletes the servers with their journals, unmounts the disks, and deletes the
host's certificate and configuration. The disks then count as unused. Other files and the disk key
are kept.

The command refuses while the host is part of the cluster, or if it cannot tell whether a server is
still needed. That is so if the host was down during its removal.`,
		Example: "  pstorage host clean",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	o.plan.AddFlags(cmd)
	provision.AddAbandonFlag(cmd, &o.abandon)
	return cmd
}

func (o *cleanOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) (err error) {
	var steps plan.Plan
	if env.Cluster != "" || len(env.Clusters()) > 0 {
		if steps, err = provision.CleanSteps(ctx, env, o.abandon); err != nil {
			return provision.Explain(err)
		}
	}
	if err := steps.Run(ctx, env, o.plan); err != nil || o.plan.DryRun {
		return err
	}
	return env.Done(nil, "this host is clean")
}
