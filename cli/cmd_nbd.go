package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"pstorage/admin/views"
	"pstorage/cli/daemon"
	"pstorage/cli/print"
	"pstorage/target/nbd"
	"pstorage/target/nbd/attach"
)

// localNBD is where targetd serves NBD by default.
const localNBD = "127.0.0.1:10809"

// backendKernel is the first kernel that tells which volume a disk maps.
var backendKernel = daemon.Kernel{Major: 5, Minor: 14}

// serversFlag has the addresses of NBD servers.
type serversFlag struct{ addresses []string }

func (f *serversFlag) add(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&f.addresses, "server", []string{localNBD}, "NBD server, `ADDR`: HOST:PORT or unix:PATH; several apart by commas, the first that answers is used")
}

func (f *serversFlag) check(a *app) error {
	if len(f.addresses) == 0 {
		return usagef("--server: where is NBD served?")
	}
	for _, address := range f.addresses {
		if path, ok := strings.CutPrefix(address, "unix:"); ok && path != "" {
			continue
		}
		if err := daemon.CheckAddress(address, a.insecure); err != nil {
			return coded(exitUsage, err)
		}
	}
	return nil
}

func (a *app) nbdCommand() *cobra.Command {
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
		Args: a.unknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.PersistentFlags().BoolVar(&a.insecure, "insecure-network", false, "connect to addresses other than loopback, although nothing is encrypted or authenticated")
	cmd.AddCommand(a.mapCommand(), a.unmapCommand(), a.flushMappedCommand(), a.listMappedCommand(), a.listExportsCommand(), a.nbdExportCommand(), a.nbdUnexportCommand(), a.nbdExportsCommand())
	return cmd
}

// kernelHost returns this machine, whose kernel maps volumes. It loads the kernel module if
// necessary.
func kernelHost() (*attach.Host, error) {
	kernel, err := attach.LoadNetlink()
	if err != nil {
		return nil, err
	}
	running, known := daemon.ThisKernel()
	return &attach.Host{Kernel: kernel, Sysfs: attach.DefaultSysfs, Dev: attach.DefaultDev, Folder: attach.DefaultFolder, Links: attach.DefaultLinks,
		NoBackendName: known && running.Before(backendKernel)}, nil
}

// mapError returns an error of mapping with its exit code.
func mapError(err error) error {
	switch {
	case errors.Is(err, nbd.ErrRefused): // one server refuses: the others may not have the export
		return coded(exitUnreachable, err)
	case errors.Is(err, attach.ErrNotMapped), notExported(err):
		return coded(exitNotFound, err)
	case errors.Is(err, attach.ErrMapped), errors.Is(err, attach.ErrInUse):
		return coded(exitRefused, err)
	}
	return err
}

// notExported reports whether all servers have answered that they have no such export for the
// kernel, which cannot encrypt. A server that does not answer may have it.
func notExported(err error) bool {
	if several, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(several.Unwrap(), func(one error) bool { return !notExported(one) })
	}
	return errors.Is(err, nbd.ErrNoExport) || errors.Is(err, nbd.ErrNeedsTLS)
}

// completeMapped completes the names of mapped volumes.
func completeMapped(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	h, err := kernelHost()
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

func (a *app) listMappedCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the volumes that are disks of this host",
		Long: `List the volumes that are disks of this host. KEEPER is the process that sees to a disk's connections; a disk without one works on for as long as
its connections last: map the volume again.`,
		Example: "  pstorage-nbd list",
		Args:    exactly(),
		RunE: func(*cobra.Command, []string) error {
			h, err := kernelHost()
			if err != nil {
				return err
			}
			all, err := h.List()
			if err != nil {
				return err
			}
			return a.show(views.Mapped(all), func(w io.Writer) error { return print.MappedTable(w, all) })
		},
	}
}

func (a *app) listExportsCommand() *cobra.Command {
	var servers serversFlag
	cmd := &cobra.Command{
		Use: "list-exports [--server ADDR]", Short: "List what an NBD server exports",
		Long:    "List the volumes that an NBD server exports. It needs neither root nor the kernel's module.",
		Example: "  pstorage-nbd list-exports --server unix:/run/pstorage/nbd.sock",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := servers.check(a); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
			defer cancel()
			all, err := firstExports(ctx, servers.addresses)
			if err != nil {
				return coded(exitUnreachable, err)
			}
			return a.show(views.OfferedExports(all), func(w io.Writer) error { return print.OfferedExportTable(w, all) })
		},
	}
	servers.add(cmd)
	return cmd
}

// firstExports returns the exports of the first server that answers.
func firstExports(ctx context.Context, servers []string) ([]nbd.Export, error) {
	var errs []error
	for _, server := range servers {
		all, err := nbd.Exports(ctx, server)
		if err == nil {
			return all, nil
		}
		errs = append(errs, err)
	}
	return nil, fmt.Errorf("exports: %w", errors.Join(errs...))
}
