package ploop

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// exitHelper is what mount expects of a helper that has failed.
const exitHelper = 32

// helperCommand is what mount runs for the type ploop in /etc/fstab.
func (c *command) helperCommand() *cobra.Command {
	var o mountOptions
	var fake bool
	cmd := &cobra.Command{
		Use: "mount.ploop DiskDescriptor.xml DIR", Hidden: true, Args: arguments("DiskDescriptor.xml", "DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if fake {
				return nil
			}
			o.dir, o.readOnly = args[1], slices.Contains(strings.Split(o.options, ","), "ro")
			return coded(exitHelper, c.mount(cmd.Context(), args[:1], o))
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.options, "options", "o", "", "")
	flags.BoolVarP(&fake, "fake", "f", false, "")
	flags.BoolP("sloppy", "s", false, "")
	flags.BoolP("no-mtab", "n", false, "")
	flags.BoolP("verbose", "v", false, "")
	flags.StringP("type", "t", "", "")
	return cmd
}
