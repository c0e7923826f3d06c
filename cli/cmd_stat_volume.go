package cli

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/print"
)

// statVolumes shows how much space volumes use.
func (a *app) statVolumes(cmd *cobra.Command, names []string) error {
	paths, err := volumePaths(names)
	if err != nil {
		return err
	}
	return withSignals(cmd, func(ctx context.Context) error {
		meta, closer, err := a.connect(a)
		if err != nil {
			return err
		}
		defer closer.Close()
		client, err := a.newBlockClient(meta)
		if err != nil {
			return err
		}
		defer client.Close()
		shown := make([]views.Survey, 0, len(paths))
		for i, path := range paths {
			f, err := a.lookup(ctx, meta, path)
			if err != nil {
				return a.explain(names[i], err)
			}
			s, err := client.Survey(ctx, path)
			if err != nil {
				return a.explain(names[i], err)
			}
			replicas := f.GetEffective().GetReplicasNorm()
			shown = append(shown, views.Survey{Name: names[i], Size: s.Size, Data: s.Data, Unique: s.Own, Shared: s.Data - s.Own, Snapshots: s.Kept,
				Replicas: replicas, Space: (s.Own + s.Kept) * int64(replicas)})
		}
		return a.show(shown, func(w io.Writer) error { return print.SurveyTable(w, shown) })
	})
}
