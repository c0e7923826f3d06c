package drive

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/daemon"
	"pstorage/cs/flushcheck"
	"pstorage/internal/english"
	"pstorage/internal/smallfile"
)

// flushCheckOptions are the flags of hwflush-check.
type flushCheckOptions struct {
	listen   bool
	address  string
	server   string
	dir      string
	threads  int
	codeFile string
	duration time.Duration
}

// FlushCheckCommand returns `pstorage hwflush-check`.
func FlushCheckCommand(env *cmdutil.Env) *cobra.Command {
	var o flushCheckOptions
	cmd := &cobra.Command{
		Use: "hwflush-check -l | -s HOST -d DIR [-t THREADS]", Short: "Test whether a disk keeps flushed data through a power failure",
		Long: `Test whether a disk preserves flushed data when it loses power. The test needs two hosts but no
cluster.

1. On a host that stays powered, start the server with -l. It prints an access code.
2. On the host with the disk, start the client with -s and -d. Enter the code when prompted.
3. After at least 15 seconds, cut the power to the client's host. A reset is not sufficient.
4. Boot that host and run the same client command again.

The client reports each flushed block to the server. If any of these blocks is missing after the
power failure, both sides print "cache error detected!" and the client exits with code 6. Otherwise,
the next round begins. Press Ctrl-C to end the test and delete its files.`,
		Example: "  pstorage hwflush-check -l\n  pstorage hwflush-check -s pstorage1.example.com -d /mnt/test -t 10",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	flags := cmd.Flags()
	flags.BoolVarP(&o.listen, "listen", "l", false, "run as the server")
	flags.StringVarP(&o.address, "address", "a", "", "`HOST[:PORT]` for the server to listen on (default: all addresses, port 32000)")
	flags.StringVarP(&o.server, "server", "s", "", "run as a client of the server at `HOST[:PORT]`")
	flags.StringVarP(&o.dir, "directory", "d", "", "`DIR` on the disk to test")
	flags.IntVarP(&o.threads, "threads", "t", 10, "use `N` writers, each with its own 4 MiB file")
	flags.StringVar(&o.codeFile, "code-file", "", "`FILE` that stores the access code (default: /var/lib/pstorage/hwflush-check.code)")
	flags.DurationVar(&o.duration, "time", 0, "stop after writing for `TIME` (default: write until the power fails)")
	return cmd
}

func (o *flushCheckOptions) run(ctx context.Context, env *cmdutil.Env, _ []string) error {
	if err := o.check(); err != nil {
		return err
	}
	if o.listen {
		return serveFlushCheck(ctx, env, *o)
	}
	return runFlushCheck(ctx, env, *o)
}

func (o flushCheckOptions) check() error {
	switch {
	case o.listen == (o.server != ""):
		return cmdutil.Usagef("use -l on the host that stays powered, or -s HOST -d DIR on the host with the disk")
	case o.listen && (o.dir != "" || o.duration != 0):
		return cmdutil.Usagef("-d and --time apply only to the client (-s)")
	case o.listen:
		return nil
	case o.address != "":
		return cmdutil.Usagef("-a applies only to the server (-l); on the client, use -s HOST:PORT")
	case o.dir == "":
		return cmdutil.Usagef("no disk specified; use -d DIR to select a directory on the disk to test")
	case !cmdutil.IsDir(o.dir):
		return cmdutil.Usagef("directory %s does not exist; check that the disk is mounted", o.dir)
	case o.threads < 1 || o.threads > flushcheck.MaxWriters:
		return cmdutil.Usagef("-t %d: must be between 1 and %d", o.threads, flushcheck.MaxWriters)
	case o.duration < 0:
		return cmdutil.Usagef("--time %v: must not be negative", o.duration)
	}
	return nil
}

// flushCheckAddress adds the default port to a host's name or address.
func flushCheckAddress(address string) string {
	if _, _, err := net.SplitHostPort(address); err == nil {
		return address
	}
	return net.JoinHostPort(strings.Trim(address, "[]"), strconv.Itoa(flushcheck.DefaultPort))
}

// codePath returns the file in which either side keeps the code.
func codePath(env *cmdutil.Env, o flushCheckOptions) string {
	return cmp.Or(o.codeFile, filepath.Join("/", env.Root(), "var/lib/pstorage/hwflush-check.code"))
}

func loadCode(path string) (flushcheck.Code, error) {
	text, err := cmdutil.ReadPasswordFile(path)
	if err != nil {
		return flushcheck.Code{}, fmt.Errorf("cannot read the access code: %w", err)
	}
	code, err := flushcheck.ParseCode(text[0])
	if err != nil {
		return code, cmdutil.Usagef("%s: %w", path, err)
	}
	return code, nil
}

// saveCode keeps the code for the next start, which may follow a power cut. Without that it only
// has to be typed again.
func saveCode(env *cmdutil.Env, path string, code flushcheck.Code) {
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = smallfile.Replace(path, []byte(code.String()+"\n"), 0o600)
	}
	if err != nil {
		fmt.Fprintf(env.Err, "warning: cannot save the access code for the next run (use --code-file to choose another location): %v\n", err)
	}
}

func serveFlushCheck(ctx context.Context, env *cmdutil.Env, o flushCheckOptions) error {
	listener, err := net.Listen("tcp", flushCheckAddress(o.address))
	if err != nil {
		return err
	}
	defer listener.Close()
	code, err := loadCode(codePath(env, o))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) && o.codeFile == "" {
		code, err = flushcheck.NewCode(), nil
		saveCode(env, codePath(env, o), code)
	}
	if err != nil {
		return err
	}
	ctx, stop := daemon.UntilSignal(ctx)
	defer stop()
	daemon.PrintURLs(env, []string{"listening at " + listener.Addr().String(), "code for the clients: " + code.String()})
	server := &flushcheck.Server{Code: code, Report: func(line string) { fmt.Fprintln(env.Out, time.Now().Format(time.DateTime), line) }}
	return server.Serve(ctx, listener)
}

// dialFlushCheck connects with the code that was kept. If there is none that the server takes, it
// asks for one.
func dialFlushCheck(ctx context.Context, env *cmdutil.Env, o flushCheckOptions) (*flushcheck.Client, error) {
	host, _ := os.Hostname() // the server also goes by the address
	boot, err := os.ReadFile(admin.BootFile)
	if err != nil {
		return nil, err
	}
	dial := func(code flushcheck.Code) (*flushcheck.Client, error) {
		return flushcheck.Dial(ctx, flushCheckAddress(o.server), code, o.dir, flushcheck.Machine{Host: host, Boot: string(boot)})
	}
	code, err := loadCode(codePath(env, o))
	if err == nil {
		var client *flushcheck.Client
		if client, err = dial(code); !errors.Is(err, flushcheck.ErrCode) {
			return client, err
		}
	}
	if o.codeFile != "" && !errors.Is(err, fs.ErrNotExist) || !env.Interactive {
		return nil, cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%w; save the code that the server printed in %s", err, codePath(env, o)))
	}
	fmt.Fprint(env.Terminal(), "Enter the code that the server printed: ")
	typed, _ := bufio.NewReader(io.LimitReader(env.In, cmdutil.MaxAnswer)).ReadString('\n') // what is cut off is no code
	if code, err = flushcheck.ParseCode(typed); err != nil {
		return nil, cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	client, err := dial(code)
	if err == nil {
		saveCode(env, codePath(env, o), code)
	}
	return client, err
}

func runFlushCheck(ctx context.Context, env *cmdutil.Env, o flushCheckOptions) error {
	client, err := dialFlushCheck(ctx, env, o)
	if err == nil {
		defer client.Close()
		ctx, stop := daemon.UntilSignal(ctx)
		defer stop()
		if err = judgeLastRound(ctx, env, client); err == nil {
			err = writeRound(ctx, env, client, o)
		}
	}
	switch {
	case errors.Is(err, flushcheck.ErrServer):
		return cmdutil.Coded(cmdutil.ExitUnreachable, err)
	case errors.Is(err, flushcheck.ErrCode), errors.Is(err, flushcheck.ErrBusy):
		return cmdutil.Coded(cmdutil.ExitRefused, err)
	}
	return err
}

func judgeLastRound(ctx context.Context, env *cmdutil.Env, client *flushcheck.Client) error {
	verdict, err := client.Judge(ctx)
	if errors.Is(err, flushcheck.ErrForgotten) {
		fmt.Fprintln(env.Err, err)
		return nil
	}
	if verdict == nil {
		if err == nil {
			env.Say("starting the first round in this directory")
		}
		return err
	}
	err = errors.Join(err, env.Print(verdict, "%s", verdict))
	if verdict.Files > 0 {
		return cmdutil.Coded(cmdutil.ExitDamaged, errors.Join(errors.New("do not use this disk until its write cache is "+
			"disabled or power-protected and it passes this test"), err))
	}
	return err
}

func writeRound(ctx context.Context, env *cmdutil.Env, client *flushcheck.Client, o flushCheckOptions) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var began time.Time
	err := client.Write(ctx, o.threads, func() {
		if began = time.Now(); o.duration > 0 {
			time.AfterFunc(o.duration, cancel)
		}
		env.Say("writing with %s; wait at least 15 s, cut the power to this host, and then run this command again", english.Count(o.threads, "thread"))
	})
	return env.Done(err, "stopped without a power failure after %d flushes (%.0f per second)",
		client.Flushed(), float64(client.Flushed())/time.Since(began).Seconds())
}
