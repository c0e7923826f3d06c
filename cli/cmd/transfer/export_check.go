package transfer

import (
	"errors"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/print"
)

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
