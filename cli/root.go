package cli

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin"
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
	"pstorage/cli/packaging"
)

// Run executes a command line and returns the exit code.
func Run(ctx context.Context, env *cmdutil.Env, args []string) int {
	env.GuardOutput()
	env.Execute, env.Hint, env.Args = Run, host.UnreachableHint, args
	root := Root(env)
	root.SetArgs(args)
	root.SetIn(env.In)
	root.SetOut(env.Out)
	root.SetErr(env.Err)
	command, err := root.ExecuteContextC(ctx)
	env.Close()
	if err != nil {
		env.ReportError(command.CommandPath(), err)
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
	flags.StringSliceVarP(&env.Servers, "mds", "b", nil,
		"metadata servers, `HOST[:PORT]`; several apart by commas (default: what the cluster's name leads to: see discover)")
	flags.BoolVar(&env.JSON, "json", false, "print JSON")
	flags.DurationVar(&env.Timeout, "timeout", admin.DefaultTimeout, "how long to wait for the metadata servers")
	_ = root.RegisterFlagCompletionFunc("cluster", env.CompleteClusters)
	root.SetFlagErrorFunc(env.WrongFlag)
	for _, command := range commands {
		root.AddCommand(command(env))
	}
	root.AddCommand(service.InstallFilesCommand(env, func() *cobra.Command { return Root(&cmdutil.Env{}) }))
	root.AddCommand(Topics()...)
	return root
}

// commands has the constructors of the top-level commands.
var commands = []func(*cmdutil.Env) *cobra.Command{
	cluster.SetConfigCommand, cluster.GetConfigCommand, cluster.StatCommand, cluster.TopCommand,
	cluster.GetEventCommand, cluster.HistoryCommand, cluster.DiscoverCommand, cluster.MakeReportCommand,
	cluster.VersionCommand,
	cs.MakeCommand, cs.ConfigureCommand, cs.RemoveCommand, cs.CheckCommand, cs.RecoverCommand, cs.DumpCommand,
	daemon.UpCommand, daemon.MDSCommand, daemon.CSCommand, daemon.TargetCommand,
	drive.FlushCheckCommand, drive.PrepareDriveCommand, drive.HotplugdCommand, drive.AdviseCommand,
	ha.Command,
	iscsi.Command,
	license.LoadCommand, license.UpdateCommand, license.ViewCommand, license.RemoveCommand, license.SignCommand,
	mds.MakeCommand, mds.ConfigureCommand, mds.RemoveCommand, mds.DumpCommand, mds.RecoverCommand,
	mount.Command,
	nbd.Command, nbd.BenchTargetCommand,
	ploop.Command,
	security.ConsoleCommand, security.AuthNodeCommand, security.ListNodesCommand, security.RevokeNodeCommand,
	security.MakeTokenCommand, security.ListTokensCommand, security.RevokeTokenCommand,
	security.RequireAuthCommand, security.EncryptDataCommand, security.RotateCACommand,
	service.ListServicesCommand, service.HostIDCommand, service.UpgradeCheckCommand,
	service.RestartServicesCommand, service.GeneratorCommand,
	snapshot.Command, snapshot.CloneCommand, snapshot.FlattenCommand,
	transfer.ExportCommand, transfer.ImportCommand, transfer.CheckExportCommand, transfer.ConvertCommand,
	transfer.CleanUpCommand,
	volume.CreateCommand, volume.MkdirCommand, volume.ListCommand, volume.RemoveCommand, volume.ResizeCommand,
	volume.RenameCommand, volume.SetAttrCommand, volume.GetAttrCommand, volume.QuotaCommand,
}

// Topics returns the help that belongs to no command: pstorage help TOPIC, and section 7 of the
// manual.
func Topics() []*cobra.Command {
	return []*cobra.Command{
		{Use: "overview", Short: "The parts of a cluster, and its services", Long: packaging.Topic("overview")},
		{Use: "discovery", Short: "How hosts find a cluster by its name", Long: packaging.Topic("discovery")},
		{Use: "config-files", Short: "The files in /etc/pstorage", Long: packaging.Topic("config-files")},
		{Use: "exit-codes", Short: "What the commands' exit codes mean", Long: cmdutil.ExitCodesHelp},
	}
}
