package cli

import (
	"github.com/spf13/cobra"
)

func (a *app) hotplugdCommand() *cobra.Command {
	var config string
	var dryRun bool
	cmd := &cobra.Command{
		Use: "hotplugd [--dry-run]", Short: "Make, start and stop chunk servers as disks are plugged in and pulled",
		Long: `Watch this machine's disks until SIGTERM, as /etc/pstorage/hotplug.config says. Without ENABLE_HOTPLUG=yes there, nothing is touched.

An empty disk that is plugged in is partitioned and formatted, and becomes a chunk server. A disk with the label pstorage-hotplug is mounted, and its chunk server is started. When a disk is pulled, its
chunk server is stopped. A disk that is in use, has other data or belongs to another cluster is left alone.`,
		Example: "  pstorage hotplugd --dry-run    # what it would do with each disk\n  systemctl enable --now pstorage-hotplugd",
		Args:    exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.Flags().StringVar(&config, "config", "", "`FILE` instead of /etc/pstorage/hotplug.config")
	cmd.Flags().BoolVarP(&dryRun, "dry-run", "n", false, "say what would be done with each disk, and end")
	a.daemonFlags(cmd)
	return cmd
}
