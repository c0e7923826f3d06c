package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/backup/stream"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

// exportOptions are the flags of export.
type exportOptions struct {
	since, output, keep string
	from                int64
	by                  string // name of the command, for the snapshot that it takes
}

// absolute returns the absolute path of the output file, for a process that runs in another folder.
// It is empty for a pipe.
func (o *exportOptions) absolute() string {
	if o.output == "" {
		return ""
	}
	path, _ := filepath.Abs(o.output) // without a working folder, opening the file fails as well
	return path
}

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
			if o.by = "export"; o.output == "-" { // as import reads from it
				o.output = ""
			}
			switch {
			case o.output == "" && env.OutIsTerminal():
				return cmdutil.Usagef("an export is not for a terminal: name a file with -o FILE, or give it to a pipe")
			case o.from < 0 || o.from > 0 && o.output != "":
				return cmdutil.Usagef("--from %d: it is for pipes; a file is gone on with by itself", o.from)
			case o.keep != "" && strings.ContainsRune(args[0], '@'):
				return cmdutil.Usagef("--keep is for the snapshot that is taken when none is named")
			}
			return cmdutil.WithSignals(cmd, func(ctx context.Context) error { return export(ctx, env, cmd, args[0], o) })
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.since, "since", "", "only what has changed since this `SNAPSHOT` of the volume, a name or a UUID")
	f.StringVarP(&o.output, "output", "o", "", "write to `FILE` (default, and for -: standard output)")
	f.StringVar(&o.keep, "keep", "", "`NAME` of the snapshot that is taken, and kept: for --since the next time")
	f.Int64Var(&o.from, "from", 0, "leave out what lies before `BYTE`, which the importing side has already")
	return cmd
}

func ImportCommand(env *cmdutil.Env) *cobra.Command {
	var name string
	var options cmdutil.VolumeOptions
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
			path, err := cmdutil.VolumePath(args[0])
			if err != nil {
				return err
			}
			attributes, err := options.Attributes()
			if err != nil {
				return err
			}
			in, closeIn, err := openExport(env, append(args, "-")[1])
			if err != nil {
				return err
			}
			defer closeIn()
			return cmdutil.WithSignals(cmd, func(ctx context.Context) error {
				defer context.AfterFunc(ctx, closeIn)() // a read from a pipe does not end with ctx by itself
				i := &ImportRun{Env: env, cmd: cmd, Path: path, name: name, attributes: attributes}
				return i.run(ctx, in)
			})
		},
	}
	cmd.Flags().StringVar(&name, "name", "", "`NAME` of the snapshot (default: that of the exported one, if it is free)")
	options.Flags(cmd)
	return cmd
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

func CheckExportCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "export-check FILE", Short: "Verify what export has written, and show what it is",
		Long:    "Read an export from a file, or from standard input for \"-\", verify all of it, and show what it is of. It needs no cluster.",
		Example: "  pstorage export-check demo-monday.export",
		Args:    cmdutil.Exactly("FILE"),
		RunE: func(_ *cobra.Command, args []string) error {
			in, closeIn, err := openExport(env, args[0])
			if err != nil {
				return err
			}
			defer closeIn()
			view, err := readExport(in)
			if err != nil && view.Snapshot == "" {
				return explainExport(args[0], err)
			}
			return errors.Join(env.Show(view, func(w io.Writer) error { return print.ExportFileText(w, view) }), explainExport(args[0], err))
		},
	}
}

// readExport reads a whole stream and describes it.
func readExport(in io.Reader) (view views.ExportFile, err error) {
	r, err := stream.NewReader(in)
	if err != nil {
		return view, err
	}
	h := r.Header()
	view = views.NewExportFile(&h)
	for buffer := make([]byte, stream.MaxData); ; {
		rec, err := r.Next(buffer)
		switch {
		case errors.Is(err, io.EOF):
			view.Complete = true
			return view, nil
		case err != nil:
			return view, err
		}
		view.Add(rec)
	}
}

// explainExport explains an error of a stream.
func explainExport(name string, err error) error {
	if errors.Is(err, stream.ErrFormat) || errors.Is(err, stream.ErrTruncated) {
		return cmdutil.Coded(cmdutil.ExitDamaged, fmt.Errorf("%s: %w", name, err))
	}
	return err
}
