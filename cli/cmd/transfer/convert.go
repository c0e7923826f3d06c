package transfer

import (
	"context"
	"errors"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/image"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
)

// ConvertCommand returns the command convert.
func ConvertCommand(env *cmdutil.Env) *cobra.Command {
	var o admin.ConvertOptions
	cmd := &cobra.Command{
		Use: "convert volume:VOLUME[@SNAPSHOT] FILE | FILE volume:VOLUME", Short: "Make an image file of a volume, or a volume of an image file",
		Long: `Make an image file (raw, qcow2, ploop, vmdk, vhd, vhdx or vdi) of a snapshot, or of a volume as it is now, or a new volume of an image file. It needs qemu-img.
Neither has its name, or can be opened, before it is complete; what fails, or is killed, leaves nothing.

The file's name tells the format. What is in a file is never taken for one: a file without such a name that begins as an image, or as something packed, is refused unless
--format says how it is to be read. Of an image that is not whole no volume is made.

A DiskDescriptor.xml stands for a ploop disk with its snapshots (DiskDescriptor.xml@UUID: one of them), and can take the place of the volume, or of the file.`,
		Example: `  pstorage -c pcs1 convert volume:demo@monday demo.qcow2
  pstorage -c pcs1 convert golden.vmdk volume:golden --replicas 3:2
  pstorage -c pcs1 convert debian-12-generic-amd64.img volume:debian --format qcow2
  pstorage convert disk.qcow2 /srv/disk/DiskDescriptor.xml`,
		Args: cmdutil.Exactly("FROM", "TO"), ValidArgsFunction: env.CompleteConversion,
		RunE: func(cmd *cobra.Command, args []string) error {
			return cmdutil.WithSignals(cmd, func(ctx context.Context) error { return runConvert(ctx, env, args[0], args[1], o) })
		},
	}
	cmd.Flags().StringVar(&o.Format, "format", "", "`FORMAT` of the file: "+strings.Join(image.Names(), ", ")+" (default: by its name, else raw)")
	_ = cmd.RegisterFlagCompletionFunc("format", cobra.FixedCompletions(image.Names(), cobra.ShellCompDirectiveNoFileComp))
	cmdutil.AttributeFlags(cmd, &o.Attributes)
	return cmd
}

func runConvert(ctx context.Context, env *cmdutil.Env, from, to string, o admin.ConvertOptions) error {
	c, disks := cleaner{env: env}, &host.ClusterDisks{Env: env}
	defer c.stop()
	o.Track, o.PloopDirectory = c.track, disks.Directory
	if dir, err := filepath.Abs(filepath.Dir(from)); err == nil && admin.IsPloopDescriptor(from) {
		host.InMount(env, dir) // a source in a mount selects the cluster, unless one was named
	}
	return errors.Join(env.Admin().Convert(ctx, from, to, o), disks.Close())
}
