package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin/size"
	"pstorage/cli/daemon"
	"pstorage/cli/print"
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
	"pstorage/meta/networks"
	"pstorage/meta/targetpb"
)

// defaultCallTime limits a command's calls to the metadata servers.
const defaultCallTime = 15 * time.Second

// app is one run of the program: its streams, and the flags that all commands share.
type app struct {
	in           io.Reader
	out, err     io.Writer
	env          func(string) string
	interactive  bool
	readPassword func() ([]byte, error)
	// ask and askPassword take the place of the terminal when the web console runs a command.
	ask         func(question string) (yes bool)
	askPassword func() []byte
	// connect returns a client of the metadata servers, and the closer of its connections.
	connect func(a *app) (metapb.MetaClient, io.Closer, error)
	// connectTargets is connect for the registry of iSCSI targets.
	connectTargets func(a *app) (targetpb.TargetsClient, io.Closer, error)
	// askNetworks asks the cluster which networks it has.
	askNetworks func(ctx context.Context, a *app) (networks.Texts, error)
	// connectHA is connect for high availability.
	connectHA func(a *app) (hapb.HAClient, io.Closer, error)
	// answers reports whether a metadata server runs at an address for clients.
	answers func(ctx context.Context, address string) bool
	// hold opens volumes that no client has open, while a snapshot of them is taken.
	hold func(ctx context.Context, a *app, meta metapb.MetaClient, paths []string) (io.Closer, error)
	// startCleaner starts the process that removes temporary resources if this one is killed. Nil:
	// there is none.
	startCleaner func(a *app) (io.WriteCloser, error)
	left         io.WriteCloser // standard input of that process, if it was started

	silence  atomic.Value // text: why the metadata servers have not answered a call, if the reason is known
	cluster  string
	servers  []string
	json     bool
	timeout  time.Duration
	insecure bool
	closed   func() (bool, error) // whether the cluster protects the connections that the command makes others reach; nil: it does not
	logLevel string
}

// run executes a command line and returns the exit code.
func (a *app) run(ctx context.Context, args []string) int {
	a.out, a.err = print.Escaped(a.out), print.Escaped(a.err) // names and messages come from other users and hosts
	root := a.root()
	root.SetArgs(args)
	root.SetIn(a.in)
	root.SetOut(a.out)
	root.SetErr(a.err)
	command, err := root.ExecuteContextC(ctx)
	a.untrackTemp()
	if err == nil {
		return exitOK
	}
	if !errors.Is(err, errPrinted) {
		fmt.Fprintf(a.err, "%s: %s\n", command.CommandPath(), size.InText(err.Error()))
	}
	if exitCode(err) == exitUsage && !errors.Is(err, errPrinted) {
		fmt.Fprintf(a.err, "See '%s --help'.\n", command.CommandPath())
	}
	return exitCode(err)
}

// prefix returns the folder below which all absolute paths of configuration and state lie.
func (a *app) prefix() string { return a.env("PSTORAGE_ROOT") }

// show writes a view as JSON if --json was given, and otherwise as text.
func (a *app) show(view any, text func(io.Writer) error) error {
	if a.json {
		return print.JSON(a.out, view)
	}
	return text(a.out)
}

// say writes a sentence for people. With --json it writes nothing, since the exit code says as
// much.
func (a *app) say(format string, args ...any) {
	if !a.json {
		fmt.Fprintf(a.out, format+"\n", print.OneLine(args)...)
	}
}

// withMeta calls f with a client of the metadata servers.
func (a *app) withMeta(cmd *cobra.Command, f func(context.Context, metapb.MetaClient) error) error {
	client, closer, err := a.connect(a)
	if err != nil {
		return err
	}
	defer closer.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
	defer cancel()
	return f(ctx, client)
}

// lookup describes a volume or folder. It has a time limit, for commands without one.
func (a *app) lookup(ctx context.Context, meta metapb.MetaClient, path string) (*metapb.FileInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	return meta.Lookup(ctx, &metapb.LookupRequest{Path: path})
}

// logger returns a logger that writes to standard error.
func (a *app) logger() (*slog.Logger, error) { return a.loggerTo(a.err) }

func (a *app) loggerTo(w io.Writer) (*slog.Logger, error) {
	logger, err := daemon.Logger(w, a.logLevel)
	if err != nil {
		return nil, usagef("--log-level %q: must be debug, info, warn or error", a.logLevel)
	}
	return logger, nil
}

// needCluster fails if no cluster was named. It is for commands that store or look up something
// under the cluster's name.
func (a *app) needCluster() error {
	if a.cluster == "" {
		return usagef("which cluster? Name it with -c, for example: pstorage -c pcs1 ...")
	}
	return nil
}

// absolute returns the absolute path of a folder, which stays valid wherever a daemon is started.
func absolute(dir string) (string, error) {
	if dir == "" {
		return "", usagef("which folder? Name it with -r DIR")
	}
	return filepath.Abs(dir)
}

// dataHome returns the folder for a user's own data.
func (a *app) dataHome() (string, error) {
	if dir := a.env("XDG_DATA_HOME"); dir != "" {
		return filepath.Join(dir, "pstorage"), nil
	}
	if dir := a.env("HOME"); dir != "" {
		return filepath.Join(dir, ".local/share/pstorage"), nil
	}
	return "", usagef("where to keep the data? Name a folder with --data DIR")
}

// makeFolder makes a folder that only its owner can read.
func makeFolder(dir string) error { return os.MkdirAll(dir, 0o700) }

func isFolder(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && info.IsDir()
}
