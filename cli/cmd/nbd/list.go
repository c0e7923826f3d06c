package nbd

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/print"
	"pstorage/target/nbd"
)

func listMappedCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the volumes that are disks of this host",
		Long: `List the volumes that are disks of this host. KEEPER is the process that sees to a disk's connections; a disk without one works on for as long as
its connections last: map the volume again.`,
		Example: "  pstorage-nbd list",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(runList),
	}
}

func runList(_ context.Context, env *cmdutil.Env, _ []string) error {
	h, err := daemon.KernelHost()
	if err != nil {
		return err
	}
	all, err := h.List()
	if err != nil {
		return err
	}
	return env.Show(views.Mapped(all), func(w io.Writer) error { return print.MappedTable(w, all) })
}

func listExportsCommand(env *cmdutil.Env) *cobra.Command {
	var servers serversFlag
	cmd := &cobra.Command{
		Use: "list-exports [--server ADDR]", Short: "List what an NBD server exports",
		Long:    "List the volumes that an NBD server exports. It needs neither root nor the kernel's module.",
		Example: "  pstorage-nbd list-exports --server unix:/run/pstorage/nbd.sock",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(servers.listExports),
	}
	servers.add(cmd)
	return cmd
}

// listExports lists the exports of the first server that answers.
func (f *serversFlag) listExports(ctx context.Context, env *cmdutil.Env, _ []string) error {
	if err := f.check(env); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	var errs []error
	for _, server := range f.addresses {
		all, err := nbd.Exports(ctx, server)
		if err == nil {
			return env.Show(views.OfferedExports(all), func(w io.Writer) error { return print.OfferedExportTable(w, all) })
		}
		errs = append(errs, err)
	}
	return cmdutil.Coded(cmdutil.ExitUnreachable, fmt.Errorf("exports: %w", errors.Join(errs...)))
}
