package volume

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
)

// LabelCommand returns the command label.
func LabelCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "label VOLUME[@SNAPSHOT] [KEY=VALUE | KEY-]...", Short: "Set, remove or show the labels of a volume or snapshot",
		Long: `Set, remove or show the labels of a volume or snapshot. KEY=VALUE sets a label, and KEY- removes it.
All changes take effect together, and the command then prints the resulting labels. To find objects
by label, use --label with "ls" or "snapshot list".

A key has up to 128 letters, digits and characters of "._/:-", and begins and ends with a letter or
digit. A value has up to 256 bytes of text. An object can have 64 labels of 4 KiB in total.

A volume keeps its labels when it is renamed or rolled back. Snapshots and clones do not inherit
them.`,
		Example: `  pstorage -c pcs1 label demo owner=alice env=test
  pstorage -c pcs1 label demo env-
  pstorage -c pcs1 label demo@before-upgrade keep=yes`,
		Args: cmdutil.AtLeast("VOLUME"), ValidArgsFunction: cmdutil.First(env.CompleteSources),
		RunE: func(cmd *cobra.Command, args []string) error { return runLabel(cmd.Context(), env, args[0], args[1:]) },
	}
}

func runLabel(ctx context.Context, env *cmdutil.Env, name string, args []string) error {
	change, err := admin.ParseLabelChange(args)
	if err != nil {
		return err
	}
	object, err := env.Admin().SetLabels(ctx, name, change)
	if err != nil {
		return err
	}
	view := any(object.Volume)
	if object.Snapshot != nil {
		view = object.Snapshot
	}
	return env.Show(view, func(w io.Writer) (err error) {
		for _, pair := range object.Labels().Pairs() {
			_, err = fmt.Fprintln(w, pair)
		}
		return err
	})
}
