package nbd

import (
	"context"

	"github.com/spf13/cobra"

	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/target/nbd/attach"
)

type unmapOptions struct{ force bool }

func unmapCommand(env *cmdutil.Env) *cobra.Command {
	var o unmapOptions
	cmd := &cobra.Command{
		Use: "unmap VOLUME|DEVICE", Short: "Take a mapped volume's disk away",
		Long: `Flush a mapped volume's disk and take it away. This is refused while it is mounted, or a program has it open exclusively, and waits for a server that is away; ctrl-C leaves
the disk as it is. With --force nothing is flushed, and whoever uses the disk gets I/O errors.`,
		Example: "  pstorage-nbd unmap demo\n  pstorage-nbd unmap /dev/nbd0",
		Args:    cmdutil.Exactly("VOLUME or DEVICE"), ValidArgsFunction: completeMapped,
		RunE: env.RunE(o.run),
	}
	cmd.Flags().BoolVar(&o.force, "force", false, "although it is in use, and without flushing it")
	return cmd
}

func (o *unmapOptions) run(ctx context.Context, env *cmdutil.Env, args []string) error {
	h, err := daemon.KernelHost()
	if err != nil {
		return err
	}
	h.Flush = daemon.FlushInChild(env)
	s, err := h.Unmap(ctx, args[0], o.force)
	if err != nil {
		return daemon.MapError(err)
	}
	env.Say("%s is not mapped to %s any more.", s.Volume, s.Device)
	return nil
}

// flushMappedCommand is the command that daemon.FlushInChild starts.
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

// completeMapped completes the names of mapped volumes.
func completeMapped(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	h, err := daemon.KernelHost()
	if err != nil || len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	all, _ := h.List()
	var names []string
	for _, s := range all {
		names = append(names, s.Volume)
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}
