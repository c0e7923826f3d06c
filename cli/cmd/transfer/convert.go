package transfer

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/image"
	"pstorage/cli/cmdutil"
)

func ConvertCommand(env *cmdutil.Env) *cobra.Command {
	var format string
	var options cmdutil.VolumeOptions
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
			if isDescriptor(args[0]) || isDescriptor(args[1]) {
				attributes, err := options.Attributes()
				if err != nil {
					return err
				}
				return cmdutil.WithSignals(cmd, func(ctx context.Context) error {
					return convertPloop(ctx, env, cmd, args[0], args[1], format, attributes)
				})
			}
			from, isFrom := strings.CutPrefix(args[0], cmdutil.VolumeMark)
			to, isTo := strings.CutPrefix(args[1], cmdutil.VolumeMark)
			if isFrom == isTo {
				return cmdutil.Usagef("one of the two must be a volume, as volume:NAME, or a ploop disk, as DiskDescriptor.xml, and the other a file")
			}
			if isFrom {
				known, err := ImageFormat(format, args[1], false)
				if err != nil {
					return err
				}
				return cmdutil.WithSignals(cmd, func(ctx context.Context) error { return convertTo(ctx, env, cmd, from, args[1], known) })
			}
			path, err := cmdutil.VolumePath(to)
			if err != nil {
				return err
			}
			attributes, err := options.Attributes()
			if err != nil {
				return err
			}
			known, err := ImageFormat(format, args[0], true)
			if err != nil {
				return err
			}
			return cmdutil.WithSignals(cmd, func(ctx context.Context) error { return convertFrom(ctx, env, cmd, args[0], path, known, attributes) })
		},
	}
	cmd.Flags().StringVar(&format, "format", "", "`FORMAT` of the file: "+strings.Join(image.Names(), ", ")+" (default: by its name, else raw)")
	_ = cmd.RegisterFlagCompletionFunc("format", cobra.FixedCompletions(image.Names(), cobra.ShellCompDirectiveNoFileComp))
	options.Flags(cmd)
	return cmd
}

// ImageFormat returns the given format, or else the one that the file's name stands for. Without a
// given format, a file to be read must not begin like another format.
func ImageFormat(given, file string, read bool) (image.Format, error) {
	if file == "-" {
		return image.Format{}, cmdutil.Usagef("an image is no pipe: name a file (export and import take pipes)")
	}
	if given != "" {
		format, err := image.Named(given)
		if err != nil {
			return format, cmdutil.Usagef("--format %w", err)
		}
		return format, nil
	}
	format, err := image.Of(file)
	switch {
	case read:
		return format, beginsOtherwise(file, format, err)
	case err != nil:
		return format, cmdutil.Usagef("%w: --format says which image is to be written", err)
	}
	return format, nil
}

// beginsOtherwise refuses a file whose content is of another format than its name says. unnamed is
// the error about the name, if the name says nothing.
func beginsOtherwise(file string, format image.Format, unnamed error) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd) // also works for a device
	if err != nil {
		return cmdutil.Usagef("%s: an image is no pipe and no folder", file)
	}
	kind, err := image.Identify(f, size)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", file, err)
	case kind.Format != "" && (kind.Format != format.Name || unnamed != nil):
		return cmdutil.Usagef("%s is %s: --format %s reads it as that, --format raw takes the file as it is", file, kind.Name, kind.Format)
	case kind.Format == "" && kind.Name != "":
		return cmdutil.Usagef("%s is %s: make a disk image of it first (--format raw takes the file as it is)", file, kind.Name)
	case unnamed != nil:
		return cmdutil.Usagef("%w: make a disk image of it first (--format raw takes the file as it is)", unnamed)
	}
	return nil
}
