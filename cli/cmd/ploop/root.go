// Package ploop is the command ploop: disks in files, with snapshots. Its names, options,
// outputs and exit codes are those of the ploop command of OpenVZ and Virtuozzo, so that scripts
// and libvirt can use it.
//
// # DESIGN
//
// The command has a tree of its own, because its short options mean other things than pstorage's.
// Each sub-command parses its arguments, calls package ploop, and prints the result.
package ploop

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os/signal"
	"strconv"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"pstorage/admin/size"
	"pstorage/blockstore/block"
	"pstorage/cli/host"
	"pstorage/cli/manual"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// Exit codes, as scripts know them.
const (
	exitCreate     = 1
	exitDevice     = 2
	exitOpen       = 4
	exitWrite      = 7
	exitDamaged    = 11
	exitSystem     = 12
	exitMount      = 21
	exitUmount     = 22
	exitMkfs       = 24
	exitResizeFS   = 26
	exitInUse      = 37
	exitParameter  = 38
	exitDescriptor = 39
	exitNotMounted = 40
	exitFsck       = 41
	exitNoSnapshot = 43
	exitUmountBusy = 46
)

// codedError is an error with its exit code.
type codedError struct {
	code int
	error
}

func (e codedError) Unwrap() error { return e.error }

func coded(code int, err error) error {
	if err == nil {
		return nil
	}
	return codedError{code, err}
}

func usagef(format string, a ...any) error {
	return codedError{exitParameter, fmt.Errorf(format, a...)}
}

// exitCode returns the exit code for an error.
func exitCode(err error) int {
	var c codedError
	var unknown *pflag.NotExistError // before the sub-command's name
	switch {
	case errors.As(err, &c):
		return c.code
	case errors.As(err, &unknown):
		return exitParameter
	}
	for _, known := range []struct {
		err  error
		code int
	}{
		{ploop.ErrNoSnapshot, exitNoSnapshot}, {ploop.ErrNotNow, exitParameter}, {image.ErrBusy, exitInUse},
		{descriptor.ErrInvalid, exitDescriptor}, {image.ErrDamaged, exitDamaged}, {image.ErrFormat, exitDamaged},
		{image.ErrLimit, exitParameter}, {fs.ErrExist, exitCreate}, {fs.ErrNotExist, exitOpen}, {fs.ErrPermission, exitOpen},
		{block.ErrNoSpace, exitWrite}, {syscall.ENOSPC, exitWrite},
	} {
		if errors.Is(err, known.err) {
			return known.code
		}
	}
	return exitSystem
}

// command is one run of ploop.
type command struct {
	ctx      context.Context // ends with the command
	clusters *host.ClusterDisks
	env      func(string) string
	out, err io.Writer
}

// run runs the command with its arguments, and returns the exit code.
func run(ctx context.Context, args []string, clusters *host.ClusterDisks, env func(string) string, out, said io.Writer) int {
	if err := execute(ctx, args, clusters, env, out, said); err != nil {
		fmt.Fprintln(said, err)
		return exitCode(err)
	}
	return 0
}

// execute is run without reporting the error.
func execute(ctx context.Context, args []string, clusters *host.ClusterDisks, env func(string) string, out, said io.Writer) error {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	root := (&command{ctx, clusters, env, out, said}).root()
	root.SetArgs(args)
	root.SetOut(out)
	root.SetErr(said)
	if ran, err := root.ExecuteContextC(ctx); err != nil {
		return fmt.Errorf("%s: %w", ran.CommandPath(), err)
	}
	return nil
}

// Tree returns ploop's own commands, for their help.
func Tree() *cobra.Command { return (&command{}).root() }

func (c *command) root() *cobra.Command {
	root := &cobra.Command{
		Use: "ploop", Short: "Manage ploop disk images and their snapshots",
		SilenceErrors: true, SilenceUsage: true,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return usagef("unknown command %q", args[0])
			}
			return errors.Join(cmd.Usage(), usagef("a command is required"))
		},
	}
	root.TraverseChildren = true // -v means something else after init
	root.Flags().CountP("verbose", "v", "ignored; accepted for compatibility")
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return coded(exitParameter, err) })
	manual.FormatHelp(root)
	root.CompletionOptions.DisableDefaultCmd = true
	root.AddCommand(
		c.initCommand(), c.infoCommand(), c.resizeCommand(), c.convertCommand(), c.checkCommand(), c.restoreCommand(),
		c.snapshotCommand(), c.rollbackCommand(), c.deleteCommand(), c.mergeCommand(), c.snapshotListCommand(),
		c.mountCommand(), c.umountCommand(), c.tsnapshotCommand(), c.copyCommand(), c.balloonCommand(), c.listCommand(),
		c.serveCommand(), c.watchCommand(), c.helperCommand(),
	)
	return root
}

// arguments requires the named arguments.
func arguments(names ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) < len(names):
			return usagef("%s is missing", names[len(args)])
		case len(args) > len(names):
			return usagef("unexpected argument %q", args[len(names)])
		}
		return nil
	}
}

// parseSize reads a size. A plain number counts sectors.
func parseSize(text string) (int64, error) {
	if sectors, err := strconv.ParseInt(text, 10, 64); err == nil && sectors >= 0 && sectors < 1<<53 {
		return sectors * block.SectorSize, nil
	}
	n, err := size.Parse(text)
	if err != nil || n > 1<<62 {
		return 0, usagef("invalid size %q (examples: 2097152 for sectors, 512M, 10G)", text)
	}
	return int64(n), nil
}

// guid reads an option that names a snapshot.
func guid(text string) (descriptor.GUID, error) {
	id, err := descriptor.ParseGUID(text)
	return id, coded(exitParameter, err)
}
