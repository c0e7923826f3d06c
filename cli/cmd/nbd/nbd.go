// Package nbd has the commands that export volumes over NBD and map them on this host.
package nbd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cli/print"
	"pstorage/target/nbd"
)

// serversFlag has the addresses of NBD servers.
type serversFlag struct{ addresses []string }

func (f *serversFlag) add(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&f.addresses, "server", []string{daemon.LocalNBD},
		"NBD server `ADDR`, as HOST:PORT or unix:PATH; a comma-separated list is tried in order")
}

func (f *serversFlag) check(env *cmdutil.Env) error {
	if len(f.addresses) == 0 {
		return cmdutil.Usagef("--server requires an address")
	}
	for _, address := range f.addresses {
		if path, ok := strings.CutPrefix(address, "unix:"); ok && path != "" {
			continue
		}
		if err := cmdutil.CheckAddress(address, env.Insecure); err != nil {
			return cmdutil.Coded(cmdutil.ExitUsage, err)
		}
	}
	return nil
}

// Command returns the command nbd.
func Command(env *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "nbd", Short: "Manage NBD exports and map volumes to block devices",
		Long: `Control which clients can access volumes over NBD (export, unexport, exports), and map volumes to
/dev/nbdN devices on this host (map, unmap, list). Mapping requires root and the nbd kernel module.
This command is also installed as "pstorage-nbd".

A background process reconnects each device to any of the listed servers when a server restarts,
moves or becomes unreachable. Requests wait during the reconnection and are not lost. The device
grows with its volume. /dev/pstorage/VOLUME links to the device, and /dev/pstorage/VOLUME-part1
links to its first partition.

The kernel's NBD client does not support encryption. Serve NBD on a local Unix socket or on a
trusted network.`,
		Example: `  pstorage-nbd map demo
  mkfs.ext4 /dev/pstorage/demo
  pstorage-nbd list
  pstorage-nbd unmap demo`,
		Args: env.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.PersistentFlags().BoolVar(&env.Insecure, "insecure-network", false,
		"allow unencrypted, unauthenticated connections to non-loopback addresses")
	cmd.AddCommand(mapCommand(env), unmapCommand(env), flushMappedCommand(env), listMappedCommand(env), listExportsCommand(env),
		exportCommand(env), unexportCommand(env), exportsCommand(env), unblockCommand(env), unmapAtShutdownCommand(env))
	return cmd
}

func listMappedCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the volumes mapped on this host",
		Long: `List the volumes that are mapped to block devices on this host.

KEEPER is the process that reconnects the device. A device without one works only until its
connections fail; map the volume again to restart the process.`,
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
	return env.Show(all, func(w io.Writer) error { return print.MappedTable(w, all) })
}

func listExportsCommand(env *cmdutil.Env) *cobra.Command {
	var servers serversFlag
	cmd := &cobra.Command{
		Use: "list-exports [--server ADDR]", Short: "List the exports that an NBD server offers",
		Long:    "List the exports that an NBD server offers to this host. The command does not require root or the\nnbd kernel module.",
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
	return cmdutil.Coded(cmdutil.ExitUnreachable, fmt.Errorf("list exports: %w", errors.Join(errs...)))
}
