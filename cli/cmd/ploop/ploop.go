package ploop

import (
	"io"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
)

// Command passes everything on to a command with options and exit codes of its own.
func Command(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "ploop COMMAND", Short: "Disks in files, with snapshots (ploop images)",
		Long: `Make and use disks in ordinary files (ploop images), with snapshots. No cluster is needed.
Options and exit codes are those of OpenVZ's ploop command: pstorage ploop --help lists its commands.`,
		Example:            "  pstorage ploop init -s 10g -t ext4 /srv/disk/root.hds\n  pstorage ploop snapshot /srv/disk/DiskDescriptor.xml",
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			clusters := &host.ClusterDisks{Env: env}
			code := run(cmd.Context(), withoutOptions(cmd, args), clusters, env.Getenv, env.Out, env.Err)
			err := clusters.Close()
			if code != 0 {
				return cmdutil.Coded(code, cmdutil.ErrPrinted)
			}
			return err
		},
	}
}

// withoutOptions leaves out pstorage's own options, which cobra passes on if they come before the
// command's name. They mean nothing here.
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
