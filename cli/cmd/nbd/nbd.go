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
		"NBD server, `ADDR`: HOST:PORT or unix:PATH; several apart by commas, the first that answers is used")
}

func (f *serversFlag) check(env *cmdutil.Env) error {
	if len(f.addresses) == 0 {
		return cmdutil.Usagef("--server: where is NBD served?")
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
		Use: "nbd", Short: "Make volumes disks of this Linux host, and say what is exported over NBD",
		Long: `Say what is exported over NBD, and to whom (export, unexport, exports).

Make volumes that are served over NBD disks of this host, /dev/nbdN, by the Linux kernel's own client. Needs root and the kernel's nbd module.

A process stays with each disk and connects it again, to any of the servers named, when a server is restarted, moves or is cut off. The disk's requests
wait meanwhile, and none is lost. The disk grows with its volume. The link /dev/pstorage/VOLUME leads to it, and /dev/pstorage/VOLUME-part1 to its first partition.

The connections are not encrypted: the kernel's client cannot. Serve NBD on a unix socket of the same host, or on a network that is trusted.`,
		Example: `  pstorage-nbd map demo
  mkfs.ext4 /dev/pstorage/demo
  pstorage-nbd list
  pstorage-nbd unmap demo`,
		Args: env.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.PersistentFlags().BoolVar(&env.Insecure, "insecure-network", false,
		"connect to addresses other than loopback, although nothing is encrypted or authenticated")
	cmd.AddCommand(mapCommand(env), unmapCommand(env), flushMappedCommand(env), listMappedCommand(env), listExportsCommand(env),
		exportCommand(env), unexportCommand(env), exportsCommand(env))
	return cmd
}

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
	return env.Show(all, func(w io.Writer) error { return print.MappedTable(w, all) })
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
