package ploop

import (
	"io"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
)

// Command passes everything on to a command with options and exit codes of its own.
func Command(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "ploop COMMAND", Short: "Manage ploop disk images and their snapshots",
		Long: `Create and use disks that are stored in ordinary files (ploop images) and support snapshots. No
cluster is required.

The options and exit codes match those of the OpenVZ ploop command. Run "pstorage ploop --help" to
list the subcommands. This command is also installed as "ploop".`,
		Example:            "  pstorage ploop init -s 10g -t ext4 /srv/disk/root.hds\n  pstorage ploop snapshot /srv/disk/DiskDescriptor.xml",
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			clusters := &host.ClusterDisks{Env: env}
			if args = withoutOptions(cmd, args); env.JSON {
				return runWithJSONErrors(cmd, env, clusters, args)
			}
			code := run(cmd.Context(), args, clusters, env.Getenv, env.Out, env.Err)
			err := clusters.Close()
			if code != 0 {
				return cmdutil.Coded(code, cmdutil.ErrPrinted)
			}
			return err
		},
	}
}

// runWithJSONErrors leaves it to pstorage to report an error. ploop's exit codes have meanings of
// their own, so the error's code is always "failed".
func runWithJSONErrors(cmd *cobra.Command, env *cmdutil.Env, clusters *host.ClusterDisks, args []string) error {
	err := execute(cmd.Context(), args, clusters, env.Getenv, env.Out, env.Err)
	if closeErr := clusters.Close(); err == nil {
		return closeErr
	}
	return cmdutil.Coded(exitCode(err), &admin.Error{Code: admin.Failed, Err: err})
}

// withoutOptions leaves out pstorage's own options, which cobra passes on if they come before the
// command's name. Only --json has an effect, on errors.
func withoutOptions(cmd *cobra.Command, args []string) []string {
	options := pflag.NewFlagSet("", pflag.ContinueOnError)
	options.SetOutput(io.Discard)
	options.SetInterspersed(false)
	options.AddFlagSet(cmd.Root().PersistentFlags())
	if options.Parse(args) != nil {
		return args // options of the command itself
	}
	return options.Args()
}
