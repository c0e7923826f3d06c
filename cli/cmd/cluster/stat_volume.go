package cluster

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// statVolumes shows how much space volumes use.
func statVolumes(env *cmdutil.Env, cmd *cobra.Command, names []string) error {
	paths, err := cmdutil.VolumePaths(names)
	if err != nil {
		return err
	}
	return cmdutil.WithSignals(cmd, func(ctx context.Context) error {
		meta, closer, err := env.Connect()
		if err != nil {
			return err
		}
		defer closer.Close()
		client, err := env.Admin().BlockClient()
		if err != nil {
			return err
		}
		defer client.Close()
		shown := make([]views.Survey, 0, len(paths))
		for i, path := range paths {
			f, err := env.Lookup(ctx, meta, path)
			if err != nil {
				return env.Explain(names[i], err)
			}
			s, err := client.Survey(ctx, path)
			if err != nil {
				return env.Explain(names[i], err)
			}
			replicas := f.GetEffective().GetReplicasNorm()
			shown = append(shown, views.Survey{Name: names[i], Size: s.Size, Data: s.Data, Unique: s.Own, Shared: s.Data - s.Own, Snapshots: s.Kept,
				Replicas: replicas, Space: (s.Own + s.Kept) * int64(replicas)})
		}
		return env.Show(shown, func(w io.Writer) error { return print.SurveyTable(w, shown) })
	})
}
