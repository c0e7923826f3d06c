package cli

import (
	"github.com/spf13/cobra"
)

// root returns the tree of all commands.
func (a *app) root() *cobra.Command {
	root := &cobra.Command{
		Use:   programName,
		Short: "Replicated block storage: volumes over NBD and iSCSI",
		Long: `pstorage keeps thin volumes in a cluster of chunk servers, several copies of each piece,
and serves them over NBD and iSCSI, and as files.

Try it:      pstorage up
Then:        pstorage ls; pstorage stat

` + exitCodesHelp,
		Example:       "  pstorage up --data ./data\n  pstorage -c pcs1 -b 127.0.0.1 stat",
		SilenceErrors: true, SilenceUsage: true,
		Args: a.unknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	flags := root.PersistentFlags()
	flags.StringVarP(&a.cluster, "cluster", "c", "", "name of the `CLUSTER`")
	flags.StringSliceVarP(&a.servers, "mds", "b", nil, "metadata servers, `HOST[:PORT]`; several apart by commas (default: what the cluster's name leads to: see discover)")
	flags.BoolVar(&a.json, "json", false, "print JSON")
	flags.DurationVar(&a.timeout, "timeout", defaultCallTime, "how long to wait for the metadata servers")
	_ = root.RegisterFlagCompletionFunc("cluster", a.completeClusters)
	root.SetFlagErrorFunc(a.wrongFlag)
	root.AddCommand(a.commands()...)
	root.AddCommand(topics()...)
	return root
}

func (a *app) commands() []*cobra.Command {
	return []*cobra.Command{
		a.upCommand(),
		a.makeMDSCommand(), a.mdsdCommand(), a.configureMDSCommand(), a.removeMDSCommand(), a.makeCSCommand(), a.csdCommand(), a.configureCSCommand(), a.removeCSCommand(), a.targetdCommand(),
		a.createCommand(), a.makeFolderCommand(), a.listCommand(), a.removeCommand(), a.resizeCommand(), a.renameCommand(), a.setAttrCommand(), a.getAttrCommand(), a.quotaCommand(),
		a.setConfigCommand(), a.getConfigCommand(), a.snapshotCommand(), a.exportCommand(), a.importCommand(), a.checkExportCommand(), a.convertCommand(), a.ploopCommand(), a.cloneCommand(), a.flattenCommand(), a.iscsiCommand(), a.nbdCommand(), a.mountCommand(), a.shamanCommand(),
		a.statCommand(), a.topCommand(), a.consoleCommand(), a.getEventCommand(), a.historyCommand(), a.discoverCommand(), a.listServicesCommand(), a.hostIDCommand(),
		a.authNodeCommand(), a.listNodesCommand(), a.revokeNodeCommand(), a.makeTokenCommand(), a.listTokensCommand(), a.revokeTokenCommand(),
		a.requireAuthCommand(), a.encryptDataCommand(), a.rotateCACommand(),
		a.makeReportCommand(), a.csCheckCommand(), a.csRecoverCommand(), a.csDumpCommand(), a.mdsDumpCommand(), a.mdsRecoverCommand(),
		a.flushCheckCommand(), a.prepareDriveCommand(), a.hotplugdCommand(), a.adviseCommand(),
		a.upgradeCheckCommand(), a.restartServicesCommand(), a.installFilesCommand(), a.generatorCommand(),
		a.loadLicenseCommand(), a.updateLicenseCommand(), a.viewLicenseCommand(), a.removeLicenseCommand(), a.signLicenseCommand(),
		a.versionCommand(), a.benchTargetCommand(), a.cleanUpCommand(),
	}
}

// exactly requires the named arguments and no others.
func exactly(names ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) < len(names):
			return usagef("%s is missing", names[len(args)])
		case len(args) > len(names):
			return usagef("unexpected argument %q", args[len(names)])
		}
		return nil
	}
}

// atLeast requires the named arguments and allows more.
func atLeast(names ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) < len(names) {
			return usagef("%s is missing", names[len(args)])
		}
		return nil
	}
}

// atMost allows up to n arguments.
func atMost(n int) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) > n {
			return usagef("unexpected argument %q", args[n])
		}
		return nil
	}
}

// daemonFlags adds the flags of every command that listens.
func (a *app) daemonFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&a.insecure, "insecure-network", false, "listen on, and connect to, addresses other than loopback, although connections may be neither encrypted nor authenticated")
	cmd.Flags().StringVar(&a.logLevel, "log-level", "info", "least important lines to log: debug, info, warn, error")
}
