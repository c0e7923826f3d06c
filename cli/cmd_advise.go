package cli

import (
	"github.com/spf13/cobra"
)

func (a *app) adviseCommand() *cobra.Command {
	var disks, ssds []string
	var mount string
	cmd := &cobra.Command{
		Use: "advise-configuration --cs DIR... [--ssd DIR...] [-m DIR]", Short: "Propose sizes of journals and the read cache for this machine's disks",
		Long:    "Divide this machine's SSDs among the write journals of its chunk servers and the read cache of its mount, and print the commands that set them up. Nothing is changed.",
		Example: "  pstorage -c pcs1 advise-configuration --cs /hdd1 --cs /hdd2 --cs /hdd3 --ssd /ssd -m /mnt/pstorage",
		Args:    exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.Flags().StringArrayVar(&disks, "cs", nil, "`DIR` of a chunk server; once for each disk")
	cmd.Flags().StringArrayVar(&ssds, "ssd", nil, "`DIR` on an SSD; once for each SSD")
	cmd.Flags().StringVarP(&mount, "mount", "m", "", "`DIR` at which this machine mounts the cluster: plan a read cache for it")
	return cmd
}
