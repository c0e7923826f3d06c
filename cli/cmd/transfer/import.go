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
		Use: "import VOLUME [FILE]", Short: "Create or update a volume from an export",
		Long: `Create a volume from a full export, or apply an incremental export to an existing volume. The export
is read from FILE or from standard input. The import ends by creating a snapshot that is identical
to the exported one.

An incremental export requires the volume to be unchanged since its base snapshot. If the volume was
modified, roll it back to that snapshot first.

During the import, the volume has the status importing. It cannot be opened and no snapshots of it
can be created, but its existing snapshots remain usable.

If the import is interrupted, or the export is corrupt or truncated (exit code 6), run the same
command again to resume. "get-attr" shows the progress. To abandon a full import, delete the volume.
To abandon an incremental import, roll back to the most recent snapshot.

The export can also come from Ceph's "rbd export-diff", "rbd merge-diff" or "rbd export
--export-format 2". A diff with --from-snap requires that snapshot to be the volume's most recent
one. An interrupted import from Ceph starts over when you repeat it.`,
		Example: `  pstorage -c pcs2 import demo demo-monday.export
  pstorage -c pcs2 import demo demo-tuesday.export
  pstorage -c pcs2 import copies/demo --replicas 2:1 < demo-monday.export
  rbd export-diff --from-snap move1 vms/web@move2 - | pstorage -c pcs1 import web`,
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
	cmd.Flags().StringVar(&o.Name, "name", "", "`NAME` of the new snapshot (default: the exported name, if it is not in use)")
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
	progress := env.NewProgress()
	o.Track, o.Progress = c.track, func(position, total int64) { progress.Bytes(volume, position, total) }
	return cmdutil.WithSignals(cmd, func(ctx context.Context) error {
		defer context.AfterFunc(ctx, closeIn)() // a read from a pipe does not end with ctx by itself
		r, err := env.Admin().Import(ctx, volume, in, o)
		switch {
		case r == nil:
			return err
		case r.Existed:
			env.Say("%s was already imported as %s", r.Source, r.Snapshot.At())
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
