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
		Use: "convert volume:VOLUME[@SNAPSHOT] FILE | FILE volume:VOLUME", Short: "Convert between a volume and a disk image file",
		Long: `Write a volume or snapshot to an image file, or create a volume from an image file. Image files
require qemu-img. A ploop disk, specified as DiskDescriptor.xml or DiskDescriptor.xml@UUID for one
of its snapshots, can replace either the volume or the file.

The file extension selects the format: .qcow2, .vmdk, .vhd, .vhdx, .vdi, or .hds and .ploop for a
single ploop image. All other files, including -flat.vmdk, are raw. Use --format to override the
extension, for example for a qcow2 cloud image named .img.

The format is never detected from the contents, because a crafted image could refer to other files
on the host. If the contents look like another format, an archive or a compressed file, the command
exits with code 2 unless you pass --format.

The backing file of a qcow2 image is read too, and the extents of a VMDK must be in the same
directory as its descriptor. Other differencing images and truncated images are rejected. A raw file
that is smaller than its partition table indicates is accepted with a warning.

Until the conversion completes, the file is named FILE.partial and the volume has the status
importing. A conversion that fails or is killed leaves nothing behind. After a power failure, the
next conversion of the same volume or file removes the leftovers.`,
		Example: `  pstorage -c pcs1 convert volume:demo@monday demo.qcow2
  pstorage -c pcs1 convert golden.vmdk volume:golden --replicas 3:2
  pstorage -c pcs1 convert debian-12-generic-amd64.img volume:debian --format qcow2
  pstorage convert disk.qcow2 /srv/disk/DiskDescriptor.xml`,
		Args: cmdutil.Exactly("FROM", "TO"), ValidArgsFunction: env.CompleteConversion,
		RunE: func(cmd *cobra.Command, args []string) error {
			return cmdutil.WithSignals(cmd, func(ctx context.Context) error { return runConvert(ctx, env, args[0], args[1], o) })
		},
	}
	cmd.Flags().StringVar(&o.Format, "format", "", "file `FORMAT`: "+strings.Join(image.Names(), ", ")+" (default: by extension, "+
		"otherwise raw)")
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
