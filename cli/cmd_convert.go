package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/cli/image"
)

// volumeMark marks the name of a volume where the name of a file is possible too.
const volumeMark = "volume:"

func (a *app) convertCommand() *cobra.Command {
	var format string
	var options volumeOptions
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
		Args: exactly("FROM", "TO"), ValidArgsFunction: a.completeConversion,
		RunE: func(cmd *cobra.Command, args []string) error {
			if isDescriptor(args[0]) || isDescriptor(args[1]) {
				attributes, err := options.attributes()
				if err != nil {
					return err
				}
				return withSignals(cmd, func(ctx context.Context) error { return a.convertPloop(ctx, cmd, args[0], args[1], format, attributes) })
			}
			from, isFrom := strings.CutPrefix(args[0], volumeMark)
			to, isTo := strings.CutPrefix(args[1], volumeMark)
			if isFrom == isTo {
				return usagef("one of the two must be a volume, as volume:NAME, or a ploop disk, as DiskDescriptor.xml, and the other a file")
			}
			if isFrom {
				known, err := imageFormat(format, args[1], false)
				if err != nil {
					return err
				}
				return withSignals(cmd, func(ctx context.Context) error { return a.convertTo(ctx, cmd, from, args[1], known) })
			}
			path, err := volumePath(to)
			if err != nil {
				return err
			}
			attributes, err := options.attributes()
			if err != nil {
				return err
			}
			known, err := imageFormat(format, args[0], true)
			if err != nil {
				return err
			}
			return withSignals(cmd, func(ctx context.Context) error { return a.convertFrom(ctx, cmd, args[0], path, known, attributes) })
		},
	}
	cmd.Flags().StringVar(&format, "format", "", "`FORMAT` of the file: "+strings.Join(image.Names(), ", ")+" (default: by its name, else raw)")
	_ = cmd.RegisterFlagCompletionFunc("format", cobra.FixedCompletions(image.Names(), cobra.ShellCompDirectiveNoFileComp))
	options.flags(cmd)
	return cmd
}

// imageFormat returns the given format, or else the one that the file's name stands for. Without a
// given format, a file to be read must not begin like another format.
func imageFormat(given, file string, read bool) (image.Format, error) {
	if file == "-" {
		return image.Format{}, usagef("an image is no pipe: name a file (export and import take pipes)")
	}
	if given != "" {
		format, err := image.Named(given)
		if err != nil {
			return format, usagef("--format %w", err)
		}
		return format, nil
	}
	format, err := image.Of(file)
	switch {
	case read:
		return format, beginsOtherwise(file, format, err)
	case err != nil:
		return format, usagef("%w: --format says which image is to be written", err)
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
		return usagef("%s: an image is no pipe and no folder", file)
	}
	kind, err := image.Identify(f, size)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", file, err)
	case kind.Format != "" && (kind.Format != format.Name || unnamed != nil):
		return usagef("%s is %s: --format %s reads it as that, --format raw takes the file as it is", file, kind.Name, kind.Format)
	case kind.Format == "" && kind.Name != "":
		return usagef("%s is %s: make a disk image of it first (--format raw takes the file as it is)", file, kind.Name)
	case unnamed != nil:
		return usagef("%w: make a disk image of it first (--format raw takes the file as it is)", unnamed)
	}
	return nil
}
