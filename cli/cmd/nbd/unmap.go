package nbd

import (
	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/target/nbd/attach"
)

func unmapCommand(env *cmdutil.Env) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use: "unmap VOLUME|DEVICE", Short: "Take a mapped volume's disk away",
		Long: `Flush a mapped volume's disk and take it away. This is refused while it is mounted, or a program has it open exclusively, and waits for a server that is away; ctrl-C leaves
the disk as it is. With --force nothing is flushed, and whoever uses the disk gets I/O errors.`,
		Example: "  pstorage-nbd unmap demo\n  pstorage-nbd unmap /dev/nbd0",
		Args:    cmdutil.Exactly("VOLUME or DEVICE"), ValidArgsFunction: completeMapped,
		RunE: func(cmd *cobra.Command, args []string) error {
			h, err := daemon.KernelHost()
			if err != nil {
				return err
			}
			h.Flush = daemon.FlushInChild(env)
			s, err := h.Unmap(cmd.Context(), args[0], force)
			if err != nil {
				return daemon.MapError(err)
			}
			env.Say("%s is not mapped to %s any more.", s.Volume, s.Device)
			return nil
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "although it is in use, and without flushing it")
	return cmd
}

// flushMappedCommand is the command that flushInChild starts.
func flushMappedCommand(env *cmdutil.Env) *cobra.Command {
	var readOnly bool
	cmd := &cobra.Command{
		Use: daemon.FlushName + " DEVICE", Short: "Flush a disk that nobody uses", Hidden: true,
		Args: cmdutil.Exactly("DEVICE"),
		RunE: func(_ *cobra.Command, args []string) error {
			return daemon.MapError(attach.FlushUnused(args[0], readOnly))
		},
	}
	cmd.Flags().BoolVar(&readOnly, "read-only", false, "there is nothing to flush")
	return cmd
}
