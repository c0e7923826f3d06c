package snapshot

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
)

func createCommand(env *cmdutil.Env) *cobra.Command {
	var o admin.SnapshotOptions
	cmd := &cobra.Command{
		Use: "create VOLUME|FOLDER/...", Short: "Take a snapshot of a volume, or of several at once",
		Long: `Take a snapshot of a volume, or of all volumes in a folder. Snapshots of several volumes are of the same moment: no write of one is in its snapshot that came
after a write of another that is not in the other's.`,
		Example: `  pstorage -c pcs1 snapshot create demo --name before-upgrade --description "before 2.0"
  pstorage -c pcs1 snapshot create db/ --name nightly`,
		Args: cmdutil.AtLeast("VOLUME"), ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error { return runCreate(cmd.Context(), env, args, o) },
	}
	cmdutil.SnapshotFlags(cmd, &o)
	return cmd
}

func runCreate(ctx context.Context, env *cmdutil.Env, volumes []string, o admin.SnapshotOptions) error {
	taken, err := env.Admin().TakeSnapshots(ctx, volumes, o)
	return cmdutil.Show(env, taken, err, func(w io.Writer, taken []views.Snapshot) (err error) {
		for _, s := range taken {
			text := "created " + s.At()
			if s.Name != "" {
				text += ", " + s.UUID
			}
			_, err = fmt.Fprintln(w, text)
		}
		return err
	})
}
