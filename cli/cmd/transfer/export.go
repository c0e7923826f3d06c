// Package transfer has the commands that copy disks into and out of a cluster: export,
// export-check, import and convert.
package transfer

import (
	"context"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

type exportOptions struct {
	admin.BackupOptions
	output string
}

// ExportCommand returns the command export.
func ExportCommand(env *cmdutil.Env) *cobra.Command {
	var o exportOptions
	cmd := &cobra.Command{
		Use: "export VOLUME[@SNAPSHOT] [--since SNAPSHOT] [-o FILE]", Short: "Export a snapshot to a file or pipe",
		Long: `Write a snapshot to a file or to standard output, as a backup or for "import" on another cluster.
The stream has checksums and omits holes. With --since, the export is incremental and contains only
the changes since an older snapshot of the same volume.

Without @SNAPSHOT, the command creates a temporary snapshot, exports it and deletes it. Use --keep
to retain that snapshot as the base of the next incremental export.

The output is named FILE.partial until it is complete. To resume an interrupted export, run the same
command again. It verifies the partial file and continues from the same snapshot. To abandon the
export, delete FILE.partial and the temporary snapshot. Both are deleted automatically if the export
fails with an error, such as a full disk.

To resume after a broken pipe, run "get-attr" on the destination volume to see how many bytes were
imported, and pass that number to --from.`,
		Example: `  pstorage -c pcs1 export demo@monday -o demo-monday.export
  pstorage -c pcs1 export demo@tuesday --since monday -o demo-tuesday.export
  pstorage -c pcs1 export demo --keep monday | ssh there pstorage -c pcs2 import demo`,
		Args: cmdutil.Exactly("VOLUME"), ValidArgsFunction: cmdutil.First(env.CompleteSources),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cmdutil.WithSignals(cmd, func(ctx context.Context) error { return o.run(ctx, env, args[0]) })
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.Since, "since", "", "export only the changes since `SNAPSHOT`, given by name or UUID")
	f.StringVarP(&o.output, "output", "o", "", "write to `FILE` instead of standard output (-)")
	f.StringVar(&o.Keep, "keep", "", "keep the temporary snapshot under `NAME`")
	f.Int64Var(&o.From, "from", 0, "skip the data before offset `BYTE`, to resume after a broken pipe")
	return cmd
}

func (o *exportOptions) run(ctx context.Context, env *cmdutil.Env, name string) error {
	c := cleaner{env: env}
	defer c.stop()
	o.Track = c.track
	if o.output != "" && o.output != "-" {
		file, err := env.Admin().ExportToFile(ctx, name, o.output, o.BackupOptions)
		if file != nil {
			env.Say("exported %s to %s (%s)", file.Snapshot, o.output, size.Format(uint64(file.Length)))
		}
		return err
	}
	if env.OutIsTerminal() {
		return cmdutil.Usagef("cannot write an export to a terminal; use -o FILE or a pipe")
	}
	return env.Admin().Export(ctx, name, print.Unescaped(env.Out), o.BackupOptions)
}

// CheckExportCommand returns the command export-check.
func CheckExportCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "export-check FILE", Short: "Verify an export file and show its details",
		Long: "Verify every checksum of an export and show the snapshot that it contains. Use \"-\" to read from\n" +
			"standard input. No cluster is required. The exit code is 6 if the export is corrupt or incomplete.",
		Example: "  pstorage export-check demo-monday.export",
		Args:    cmdutil.Exactly("FILE"),
		RunE:    func(_ *cobra.Command, args []string) error { return runCheckExport(env, args[0]) },
	}
}

func runCheckExport(env *cmdutil.Env, file string) error {
	in, closeIn, err := openExport(env, file)
	if err != nil {
		return err
	}
	defer closeIn()
	view, err := admin.CheckExport(file, in)
	if err != nil && view.Snapshot == "" {
		return err
	}
	return errors.Join(env.Show(view, func(w io.Writer) error { return print.ExportFileText(w, view) }), err)
}
