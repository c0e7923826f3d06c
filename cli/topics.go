package cli

import (
	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/packaging"
)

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
