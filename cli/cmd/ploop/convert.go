package ploop

import (
	"github.com/spf13/cobra"

	"pstorage/ploop"
)

func (c *command) convertCommand() *cobra.Command {
	var format string
	var version int
	cmd := &cobra.Command{
		Use: "convert {-f FORMAT | -v VERSION} DiskDescriptor.xml", Short: "Convert a disk to another format or version",
		Example: "  ploop convert -f preallocated /srv/disk/DiskDescriptor.xml",
		Args:    arguments("DiskDescriptor.xml"),
		RunE: func(_ *cobra.Command, args []string) error {
			f, known := formats[format]
			switch {
			case (format == "") == (version == 0):
				return usagef("specify either -f or -v")
			case format != "" && !known:
				return usagef("invalid format %q: must be ploop1, expanded, preallocated or raw", format)
			case version < 0 || version > 2:
				return usagef("invalid version %d: must be 1 or 2", version)
			}
			return c.with(args[0], func(t *ploop.Tree) error {
				if version != 0 {
					return t.SetVersion(version)
				}
				return t.SetFormat(f.raw, f.preallocated)
			})
		},
	}
	cmd.Flags().StringVarP(&format, "format", "f", "", "image `FORMAT`: ploop1 (or expanded), preallocated or raw")
	cmd.Flags().IntVarP(&version, "version", "v", 0, "image format version: 1 or 2")
	return cmd
}
