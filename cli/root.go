package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/cli/cmd/cluster"
	"pstorage/cli/cmd/cs"
	"pstorage/cli/cmd/drive"
	"pstorage/cli/cmd/ha"
	"pstorage/cli/cmd/iscsi"
	"pstorage/cli/cmd/license"
	"pstorage/cli/cmd/mds"
	"pstorage/cli/cmd/mount"
	"pstorage/cli/cmd/nbd"
	"pstorage/cli/cmd/ploop"
	"pstorage/cli/cmd/security"
	"pstorage/cli/cmd/service"
	"pstorage/cli/cmd/snapshot"
	"pstorage/cli/cmd/transfer"
	"pstorage/cli/cmd/volume"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/host"
	"pstorage/cli/print"
)

// Run executes a command line and returns the exit code.
func Run(ctx context.Context, env *cmdutil.Env, args []string) int {
	env.Out, env.Err = print.Escaped(env.Out), print.Escaped(env.Err) // names and messages come from other users and hosts
	env.Execute, env.Hint, env.Args = Run, host.UnreachableHint, args
	root := Root(env)
	root.SetArgs(args)
	root.SetIn(env.In)
	root.SetOut(env.Out)
	root.SetErr(env.Err)
	command, err := root.ExecuteContextC(ctx)
	transfer.UntrackTemp(env)
	env.Close()
	if err == nil {
		return cmdutil.ExitOK
	}
	if !errors.Is(err, cmdutil.ErrPrinted) {
		fmt.Fprintf(env.Err, "%s: %s\n", command.CommandPath(), size.InText(err.Error()))
	}
	if cmdutil.ExitCode(err) == cmdutil.ExitUsage && !errors.Is(err, cmdutil.ErrPrinted) {
		fmt.Fprintf(env.Err, "See '%s --help'.\n", command.CommandPath())
	}
	return cmdutil.ExitCode(err)
}

// Root returns the tree of all commands.
func Root(env *cmdutil.Env) *cobra.Command {
	root := &cobra.Command{
		Use:   cmdutil.ProgramName,
		Short: "Replicated block storage: volumes over NBD and iSCSI",
		Long: `pstorage keeps thin volumes in a cluster of chunk servers, several copies of each piece,
and serves them over NBD and iSCSI, and as files.

Try it:      pstorage up
Then:        pstorage ls; pstorage stat

` + cmdutil.ExitCodesHelp,
		Example:       "  pstorage up --data ./data\n  pstorage -c pcs1 -b 127.0.0.1 stat",
		SilenceErrors: true, SilenceUsage: true,
		Args: env.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	flags := root.PersistentFlags()
	flags.StringVarP(&env.Cluster, "cluster", "c", "", "name of the `CLUSTER`")
	flags.StringSliceVarP(&env.Servers, "mds", "b", nil, "metadata servers, `HOST[:PORT]`; several apart by commas (default: what the cluster's name leads to: see discover)")
	flags.BoolVar(&env.JSON, "json", false, "print JSON")
	flags.DurationVar(&env.Timeout, "timeout", admin.DefaultTimeout, "how long to wait for the metadata servers")
	_ = root.RegisterFlagCompletionFunc("cluster", env.CompleteClusters)
	root.SetFlagErrorFunc(env.WrongFlag)
	root.AddCommand(commands(env)...)
	root.AddCommand(Topics()...)
	return root
}

func commands(env *cmdutil.Env) []*cobra.Command {
	return []*cobra.Command{
		daemon.UpCommand(env),
		mds.MakeCommand(env), daemon.MDSCommand(env), mds.ConfigureCommand(env), mds.RemoveCommand(env), cs.MakeCommand(env), daemon.CSCommand(env), cs.ConfigureCommand(env), cs.RemoveCommand(env), daemon.TargetCommand(env),
		volume.CreateCommand(env), volume.MkdirCommand(env), volume.ListCommand(env), volume.RemoveCommand(env), volume.ResizeCommand(env), volume.RenameCommand(env), volume.SetAttrCommand(env), volume.GetAttrCommand(env), volume.QuotaCommand(env),
		cluster.SetConfigCommand(env), cluster.GetConfigCommand(env), snapshot.Command(env), transfer.ExportCommand(env), transfer.ImportCommand(env), transfer.CheckExportCommand(env), transfer.ConvertCommand(env), ploop.Command(env), snapshot.CloneCommand(env), snapshot.FlattenCommand(env), iscsi.Command(env), nbd.Command(env), mount.Command(env), ha.Command(env),
		cluster.StatCommand(env), cluster.TopCommand(env), security.ConsoleCommand(env), cluster.GetEventCommand(env), cluster.HistoryCommand(env), cluster.DiscoverCommand(env), service.ListServicesCommand(env), service.HostIDCommand(env),
		security.AuthNodeCommand(env), security.ListNodesCommand(env), security.RevokeNodeCommand(env), security.MakeTokenCommand(env), security.ListTokensCommand(env), security.RevokeTokenCommand(env),
		security.RequireAuthCommand(env), security.EncryptDataCommand(env), security.RotateCACommand(env),
		cluster.MakeReportCommand(env), cs.CheckCommand(env), cs.RecoverCommand(env), cs.DumpCommand(env), mds.DumpCommand(env), mds.RecoverCommand(env),
		drive.FlushCheckCommand(env), drive.PrepareDriveCommand(env), drive.HotplugdCommand(env), drive.AdviseCommand(env),
		service.UpgradeCheckCommand(env), service.RestartServicesCommand(env), service.InstallFilesCommand(env, func() *cobra.Command { return Root(&cmdutil.Env{}) }), service.GeneratorCommand(env),
		license.LoadCommand(env), license.UpdateCommand(env), license.ViewCommand(env), license.RemoveCommand(env), license.SignCommand(env),
		cluster.VersionCommand(env), nbd.BenchTargetCommand(env), transfer.CleanUpCommand(env),
	}
}
