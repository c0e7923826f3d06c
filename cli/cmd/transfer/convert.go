package transfer

import (
	"context"
	"errors"
	"math"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/admin/image"
	"pstorage/admin/size"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
)

// ConvertCommand returns the command convert.
func ConvertCommand(env *cmdutil.Env) *cobra.Command {
	var o admin.ConvertOptions
	var length string
	cmd := &cobra.Command{
		Use: "convert volume:VOLUME[@SNAPSHOT] FILE | SOURCE volume:VOLUME", Short: "Convert between a volume and a disk image file",
		Long: `Write a volume or snapshot to an image file, or create a volume from an image file. Formats other
than raw require qemu-img. A ploop disk, specified as DiskDescriptor.xml or DiskDescriptor.xml@UUID
for one of its snapshots, can replace either the volume or the file.

SOURCE is a file, a block device, "-" for standard input, or a URL with the scheme http, https, nbd
or nbd+unix. Raw data from a pipe needs --size, unless it has a GPT, because a truncated disk would
otherwise go unnoticed. Other formats from a pipe or a URL are first stored in $TMPDIR (default
/var/tmp), and must not refer to other files.

An OVA file is verified against its manifest. If it has several disks, they become VOLUME-disk1,
VOLUME-disk2 and so on, unless you select one with --disk.

The extension selects the format: .qcow2, .vmdk, .vhd, .vhdx, .vdi, .ova, or .hds and .ploop for a
single ploop image. All other files, including -flat.vmdk, are raw. Use --format to override the
extension, for example for a qcow2 cloud image named .img.

The format is never detected from the contents, because a crafted image could refer to other files
on the host. If the contents look like another format, an archive or a compressed file, the command
exits with code 2 unless you pass --format.

The backing file of a qcow2 image and the parents of a VMDK snapshot are read too. All files of a
VMDK must be in the same directory. Differencing VHD, VHDX and VDI images and truncated images are
rejected. A raw file that is smaller than its partition table indicates is accepted with a warning.

Until the conversion completes, the file is named FILE.partial and the volume has the status
importing. A conversion that fails or is killed leaves nothing behind. After a power failure, the
next conversion of the same volume or file removes the leftovers.`,
		Example: `  pstorage -c pcs1 convert volume:demo@monday demo.qcow2
  pstorage -c pcs1 convert golden.vmdk volume:golden --replicas 3:2
  pstorage -c pcs1 convert debian-12-generic-amd64.img volume:debian --format qcow2
  pstorage -c pcs1 convert https://example.com/appliance.ova volume:appliance
  pstorage -c pcs1 convert nbd://192.0.2.7/web volume:web
  xzcat disk.img.xz | pstorage -c pcs1 convert - volume:disk --size 10G
  pstorage convert disk.qcow2 /srv/disk/DiskDescriptor.xml`,
		Args: cmdutil.Exactly("FROM", "TO"), ValidArgsFunction: env.CompleteConversion,
		RunE: func(cmd *cobra.Command, args []string) error {
			if length != "" {
				n, err := size.Parse(length)
				if err != nil || n == 0 || n > math.MaxInt64/2 {
					return cmdutil.Usagef("invalid --size %q: use the exact length, such as 10G or 1048576", length)
				}
				o.Size = int64(n)
			}
			return cmdutil.WithSignals(cmd, func(ctx context.Context) error { return runConvert(ctx, env, args[0], args[1], o) })
		},
	}
	cmd.Flags().StringVar(&o.Format, "format", "", "file `FORMAT`: "+strings.Join(image.Names(), ", ")+" (default: by extension, "+
		"otherwise raw)")
	_ = cmd.RegisterFlagCompletionFunc("format", cobra.FixedCompletions(image.Names(), cobra.ShellCompDirectiveNoFileComp))
	cmd.Flags().StringVarP(&length, "size", "s", "", "exact `SIZE` of the data from a pipe or a URL")
	cmd.Flags().IntVar(&o.Disk, "disk", 0, "convert only disk `NUMBER` of an OVA file, counting from 1")
	cmdutil.AttributeFlags(cmd, &o.Attributes)
	return cmd
}

func runConvert(ctx context.Context, env *cmdutil.Env, from, to string, o admin.ConvertOptions) error {
	c, disks := cleaner{env: env}, &host.ClusterDisks{Env: env}
	defer c.stop()
	progress := env.NewProgress()
	o.Track, o.PloopDirectory, o.Stdin = c.track, disks.Directory, env.In
	o.Progress = func(position, total int64) { progress.Bytes(to, position, total) }
	if dir, err := filepath.Abs(filepath.Dir(from)); err == nil && admin.IsPloopDescriptor(from) {
		host.InMount(env, dir) // a source in a mount selects the cluster, unless one was named
	}
	return errors.Join(env.Admin().Convert(ctx, from, to, o), disks.Close())
}
