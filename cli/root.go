package cli

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/cmd/backup"
	"pstorage/cli/cmd/cluster"
	"pstorage/cli/cmd/cs"
	"pstorage/cli/cmd/disk"
	"pstorage/cli/cmd/drive"
	"pstorage/cli/cmd/ha"
	"pstorage/cli/cmd/hosts"
	"pstorage/cli/cmd/iscsi"
	"pstorage/cli/cmd/license"
	"pstorage/cli/cmd/mds"
	"pstorage/cli/cmd/mirror"
	"pstorage/cli/cmd/mount"
	"pstorage/cli/cmd/nbd"
	"pstorage/cli/cmd/ploop"
	"pstorage/cli/cmd/scrub"
	"pstorage/cli/cmd/security"
	"pstorage/cli/cmd/service"
	"pstorage/cli/cmd/setup"
	"pstorage/cli/cmd/snapshot"
	"pstorage/cli/cmd/transfer"
	"pstorage/cli/cmd/vhost"
	"pstorage/cli/cmd/volume"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/host"
	"pstorage/cli/manual"
	"pstorage/cli/packaging"
)

// Run executes a command line and returns the exit code.
func Run(ctx context.Context, env *cmdutil.Env, args []string) int {
	env.GuardOutput()
	env.Execute, env.Hint, env.Args = Run, host.UnreachableHint, args
	root := Root(env)
	env.UseDefaultCluster(root)
	manual.ShortenHelp(root, everyday)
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
	var showVersion bool
	root := &cobra.Command{
		Use:   cmdutil.ProgramName,
		Short: "Manage replicated block storage served over NBD, iSCSI and NVMe/TCP",
		Long: `pstorage stores thin-provisioned volumes as replicated chunks in a cluster, and serves them over NBD,
iSCSI and NVMe/TCP, and as files.

To try it, run "pstorage up", which starts a complete cluster in one process. For an introduction,
run "pstorage help overview".`,
		Example:       "  pstorage up --data ./data\n  pstorage create db -s 100G\n  pstorage -c pcs1 stat",
		SilenceErrors: true, SilenceUsage: true,
		Args: env.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if showVersion {
				return cluster.VersionCommand(env).RunE(cmd, nil)
			}
			return cmd.Help()
		},
	}
	root.Flags().BoolVar(&showVersion, "version", false, "show the version (only without a command)")
	flags := root.PersistentFlags()
	flags.StringVarP(&env.Cluster, "cluster", "c", "", "`NAME` of the cluster (default: this host's only cluster)")
	flags.StringSliceVarP(&env.Servers, "mds", "b", nil,
		"comma-separated `HOST[:PORT]` addresses of the metadata servers (default: discovered from the cluster name)")
	flags.BoolVar(&env.JSON, "json", false, "print results and errors as JSON")
	flags.DurationVar(&env.Timeout, "timeout", admin.DefaultTimeout, "maximum `TIME` to wait for the metadata servers")
	_ = root.RegisterFlagCompletionFunc("cluster", env.CompleteClusters)
	root.SetFlagErrorFunc(env.WrongFlag)
	manual.FormatHelp(root)
	for _, group := range groups {
		manual.AddGroup(root, group.title, views.Map(group.commands, func(build constructor) *cobra.Command { return build(env) })...)
	}
	root.AddCommand(cluster.VersionCommand(env), service.GeneratorCommand(env), nbd.BenchTargetCommand(env), transfer.CleanUpCommand(env))
	root.AddCommand(service.InstallFilesCommand(env, func() *cobra.Command { return Root(&cmdutil.Env{}) }))
	root.AddCommand(Topics()...)
	return root
}

// everyday has the commands that "pstorage --help" lists: the preferred one for each common job.
var everyday = []manual.Selection{
	{Title: "Cluster", Commands: []string{"up", "init", "join", "host", "disk", "get-config", "set-config"}},
	{Title: "Monitoring", Commands: []string{"stat", "top", "get-event", "console"}},
	{Title: "Volumes", Commands: []string{"create", "ls", "resize", "rename", "set-attr", "rm", "trash", "convert"}},
	{Title: "Snapshots and backups", Commands: []string{"snapshot", "clone", "backup", "mirror"}},
	{Title: "Client access", Commands: []string{"iscsi", "nvme", "nbd", "vhost", "mount"}},
}

type constructor = func(*cmdutil.Env) *cobra.Command

// groups has the top-level commands by task, in the order of "pstorage help --all".
var groups = []struct {
	title    string
	commands []constructor
}{
	{"Getting started", []constructor{daemon.UpCommand, setup.InitCommand, setup.JoinCommand, cluster.StatCommand, cluster.TopCommand, security.ConsoleCommand}},
	{"Volumes", []constructor{
		volume.CreateCommand, volume.ListCommand, volume.ResizeCommand, volume.RenameCommand, volume.RemoveCommand, volume.TrashCommand,
		volume.MkdirCommand, volume.GetAttrCommand, volume.SetAttrCommand, volume.LabelCommand, volume.QuotaCommand,
	}},
	{"Snapshots, clones and backups", []constructor{
		snapshot.Command, snapshot.CloneCommand, snapshot.FlattenCommand, backup.Command,
		transfer.ExportCommand, transfer.ImportCommand, transfer.CheckExportCommand, transfer.ConvertCommand, mirror.Command,
	}},
	{"Client access", []constructor{
		nbd.Command, iscsi.Command, iscsi.NVMeCommand, vhost.Command, mount.Command, ploop.Command, ha.Command,
		volume.AttachCommand, volume.DetachCommand, volume.AttachmentsCommand, volume.ClaimsCommand,
	}},
	{"Monitoring and configuration", []constructor{
		cluster.ListHostsCommand, cluster.GetEventCommand, cluster.HistoryCommand, cluster.GetConfigCommand, cluster.SetConfigCommand,
		cluster.TaskCommand, cluster.DiscoverCommand, cluster.MakeReportCommand,
	}},
	{"Servers and upgrades", []constructor{
		hosts.Command, hosts.ShutdownCommand,
		mds.MakeCommand, cs.MakeCommand, service.ListServicesCommand, mds.ConfigureCommand, cs.ConfigureCommand,
		mds.RemoveCommand, cs.RemoveCommand, service.HostIDCommand, service.UpgradeCheckCommand, service.RestartServicesCommand,
	}},
	{"Daemons", []constructor{daemon.MDSCommand, daemon.CSCommand, daemon.TargetCommand, drive.HotplugdCommand,
		daemon.CSICommand, daemon.CSIDataPathCommand, daemon.CSIEvictorCommand, daemon.CSIHookCommand}},
	{"Disks", []constructor{
		disk.Command, disk.KeyCommand, disk.UnlockCommand, disk.RequireCommand,
		drive.PrepareDriveCommand, drive.AdviseCommand, drive.FlushCheckCommand, scrub.Command, scrub.DivergenceCommand,
		scrub.RecoverPackedCommand, scrub.RecoverOutdatedCommand, scrub.AcknowledgeLossCommand,
	}},
	{"Security", []constructor{
		security.AuthNodeCommand, security.ListNodesCommand, security.RevokeNodeCommand,
		security.MakeTokenCommand, security.ListTokensCommand, security.RevokeTokenCommand, security.APITokenCommand,
		security.RequireAuthCommand, security.EncryptDataCommand, security.RotateCACommand, hosts.SetPasswordCommand,
	}},
	{"Offline inspection and recovery", []constructor{cs.CheckCommand, cs.DumpCommand, cs.ExportCommand, cs.RecoverCommand, mds.DumpCommand,
		mds.RecoverCommand, mds.AcceptRecoveryCommand}},
	{"Licenses", []constructor{license.ViewCommand, license.LoadCommand, license.UpdateCommand, license.RemoveCommand, license.SignCommand}},
}

// Topics returns the help that belongs to no command: pstorage help TOPIC, and section 7 of the
// manual.
func Topics() []*cobra.Command {
	return []*cobra.Command{
		{Use: "overview", Short: "Components of a cluster and their systemd units", Long: packaging.Topic("overview")},
		{Use: "discovery", Short: "How hosts find a cluster by name", Long: packaging.Topic("discovery")},
		{Use: "config-files", Short: "Configuration and state files on each host", Long: packaging.Topic("config-files")},
		{Use: "exit-codes", Short: "Exit codes shared by all commands", Long: cmdutil.ExitCodesHelp},
	}
}
