package ploop

import (
	"github.com/spf13/cobra"

	"pstorage/ploop"
)

func (c *command) convertCommand() *cobra.Command {
	var format string
	var version int
	cmd := &cobra.Command{
		Use: "convert {-f FORMAT | -v VERSION} DiskDescriptor.xml", Short: "Change how a disk is stored",
		Args: arguments("DiskDescriptor.xml"),
		RunE: func(_ *cobra.Command, args []string) error {
			f, known := formats[format]
			switch {
			case (format == "") == (version == 0):
				return usagef("one of -f and -v is needed")
			case format != "" && !known:
				return usagef("-f %s: there are ploop1, expanded, preallocated and raw", format)
			case version < 0 || version > 2:
				return usagef("-v %d: there are 1 and 2", version)
			}
			return c.with(args[0], func(t *ploop.Tree) error {
				if version != 0 {
					return t.SetVersion(version)
				}
				return t.SetFormat(f.raw, f.preallocated)
			})
		},
	}
	cmd.Flags().StringVarP(&format, "format", "f", "", "`FORMAT`: ploop1 (or expanded), preallocated, raw")
	cmd.Flags().IntVarP(&version, "version", "v", 0, "version of the images: 1 or 2")
	return cmd
}
