package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// statVolumes shows how much space volumes use.
func statVolumes(env *cmdutil.Env, cmd *cobra.Command, names []string) error {
	return cmdutil.WithSignals(cmd, func(ctx context.Context) error {
		surveys, err := env.Admin().VolumeUsage(ctx, names...)
		return cmdutil.Show(env, surveys, err, print.SurveyTable)
	})
}
