package cli

import (
	"github.com/spf13/cobra"
)

// prepareOptions are the flags of prepare-drive.
type prepareOptions struct {
	ssd, noBoot, yes, force bool
	filesystem, mount       string
}

func (a *app) prepareDriveCommand() *cobra.Command {
	var o prepareOptions
	cmd := &cobra.Command{
		Use: "prepare-drive DISK [--ssd] [--noboot] [-y] [--mount DIR]", Short: "Partition and format a disk for a chunk server, journals or a cache",
		Long: `Give a whole disk one aligned partition, with a file system that suits a chunk server. All data on the disk are destroyed. The program is also called prepare_pstorage_drive.

A disk that is in use is refused. Of any other, the command says what is on it, and asks. -y answers for an empty disk; for a disk with data, only --force does.`,
		Example: "  pstorage prepare-drive /dev/sdb --mount /pstorage/pcs1-cs1\n  prepare_pstorage_drive /dev/sdc --ssd --noboot -y",
		Args:    exactly("DISK"),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.ssd, "ssd", false, "the disk is an SSD: discard all of its blocks first")
	flags.BoolVar(&o.noBoot, "noboot", false, "leave no room for a boot loader")
	flags.BoolVarP(&o.yes, "yes", "y", false, "do not ask if the disk is empty")
	flags.BoolVar(&o.force, "force", false, "do not ask even if the disk has data")
	flags.StringVar(&o.filesystem, "filesystem", "ext4", "`TYPE` of the file system: ext4 or xfs")
	flags.StringVar(&o.mount, "mount", "", "add the file system to /etc/fstab by its UUID, and mount it at `DIR`")
	return cmd
}
