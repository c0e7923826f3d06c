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
		Use: "export VOLUME[@SNAPSHOT] [--since SNAPSHOT] [-o FILE]", Short: "Write a snapshot to a file or a pipe",
		Long: `Write what a snapshot holds, with checksums and without holes, to a file or to standard output: for a backup, or for another cluster (see import). Of a volume
without @SNAPSHOT a snapshot is taken, exported and deleted. With --since it is only what has changed since an older snapshot of the same volume.

FILE is there once it is complete, and FILE.partial until then: what was interrupted goes on where it was when the same command is given again. It is of the same moment then: where
none was named, the snapshot that was taken is kept until then. For a pipe that broke, --from says what need not be sent again; "get-attr" shows how far an import has come.`,
		Example: `  pstorage -c pcs1 export demo@monday -o demo-monday.export
  pstorage -c pcs1 export demo@tuesday --since monday -o demo-tuesday.export
  pstorage -c pcs1 export demo --keep monday | ssh there pstorage -c pcs2 import demo`,
		Args: cmdutil.Exactly("VOLUME"), ValidArgsFunction: cmdutil.First(env.CompleteSources),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cmdutil.WithSignals(cmd, func(ctx context.Context) error { return o.run(ctx, env, args[0]) })
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.Since, "since", "", "only what has changed since this `SNAPSHOT` of the volume, a name or a UUID")
	f.StringVarP(&o.output, "output", "o", "", "write to `FILE` (default, and for -: standard output)")
	f.StringVar(&o.Keep, "keep", "", "`NAME` of the snapshot that is taken, and kept: for --since the next time")
	f.Int64Var(&o.From, "from", 0, "leave out what lies before `BYTE`, which the importing side has already")
	return cmd
}

func (o *exportOptions) run(ctx context.Context, env *cmdutil.Env, name string) error {
	c := cleaner{env: env}
	defer c.stop()
	o.Track = c.track
	if o.output != "" && o.output != "-" {
		file, err := env.Admin().ExportToFile(ctx, name, o.output, o.BackupOptions)
		if file != nil {
			env.Say("exported %s to %s, %s", file.Snapshot, o.output, size.Format(uint64(file.Length)))
		}
		return err
	}
	if env.OutIsTerminal() {
		return cmdutil.Usagef("an export is not for a terminal: name a file with -o FILE, or give it to a pipe")
	}
	return env.Admin().Export(ctx, name, print.Unescaped(env.Out), o.BackupOptions)
}

// CheckExportCommand returns the command export-check.
func CheckExportCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "export-check FILE", Short: "Verify what export has written, and show what it is",
		Long:    "Read an export from a file, or from standard input for \"-\", verify all of it, and show what it is of. It needs no cluster.",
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
