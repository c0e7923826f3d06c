package transfer

import (
	"context"
	"io"
	"os"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
)

// ImportCommand returns the command import.
func ImportCommand(env *cmdutil.Env) *cobra.Command {
	var o admin.ImportOptions
	cmd := &cobra.Command{
		Use: "import VOLUME [FILE]", Short: "Make a volume of an export, or bring one up to date",
		Long: `Make a volume of what export has written, from a file or standard input; or, with what has changed since a snapshot, bring up to date a volume that was imported before
and has not been changed since. In the end the volume has a snapshot that equals the one exported; until then nobody can open it. What was interrupted goes on when the same
command is given again. To give it up, remove the volume ("rm"), or, of an increment, switch back to its newest snapshot.`,
		Example: `  pstorage -c pcs2 import demo demo-monday.export
  pstorage -c pcs2 import demo demo-tuesday.export
  pstorage -c pcs2 import copies/demo --replicas 2:1 < demo-monday.export`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cmdutil.AtMost(2)(cmd, args)
			}
			return cmdutil.Exactly("VOLUME")(cmd, args)
		},
		ValidArgsFunction: env.CompleteVolumes,
		RunE: func(cmd *cobra.Command, args []string) error {
			return runImport(cmd, env, args[0], append(args, "-")[1], o)
		},
	}
	cmd.Flags().StringVar(&o.Name, "name", "", "`NAME` of the snapshot (default: that of the exported one, if it is free)")
	cmdutil.AttributeFlags(cmd, &o.Attributes)
	return cmd
}

func runImport(cmd *cobra.Command, env *cmdutil.Env, volume, file string, o admin.ImportOptions) error {
	in, closeIn, err := openExport(env, file) // before signals are caught: opening a FIFO blocks
	if err != nil {
		return err
	}
	defer closeIn()
	c := cleaner{env: env}
	defer c.stop()
	o.Track = c.track
	return cmdutil.WithSignals(cmd, func(ctx context.Context) error {
		defer context.AfterFunc(ctx, closeIn)() // a read from a pipe does not end with ctx by itself
		r, err := env.Admin().Import(ctx, volume, in, o)
		switch {
		case r == nil:
			return err
		case r.Existed:
			env.Say("%s is there already, as %s", r.Source, r.Snapshot.At())
			return err
		}
		return env.Print(r.Snapshot, "imported %s as %s", r.Source, r.Snapshot.At())
	})
}

// openExport opens a file, or standard input for "-".
func openExport(env *cmdutil.Env, name string) (in io.Reader, closeIn func(), err error) {
	if name == "-" {
		if f, ok := env.In.(*os.File); ok {
			return env.In, func() { _ = f.Close() }, nil
		}
		return env.In, func() {}, nil
	}
	f, err := os.Open(name)
	return f, func() { _ = f.Close() }, err
}
