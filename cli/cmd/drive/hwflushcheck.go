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
	"pstorage/meta/smallfile"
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
		Use: "hwflush-check -l | -s HOST -d DIR [-t THREADS]", Short: "Find out whether a disk keeps what it has flushed when the power fails",
		Long: `Find out whether a disk keeps flushed data through a power cut. It takes two machines, and no cluster.

1. Start the server (-l) on a machine that keeps its power. It shows a code.
2. Start the client (-s, -d) on the machine with the disk. The first time, it asks for the code.
3. After 15 seconds or more, pull that machine's plug. The reset button is not enough.
4. Start the machine, and the client with the same command.

The client tells the server of each block that the disk has flushed. If one of them is missing afterwards, both say "cache error detected!", and the client ends with
exit code 6. Otherwise it begins the next round. Ctrl-C ends the check and removes its files.`,
		Example: "  pstorage hwflush-check -l\n  pstorage hwflush-check -s pstorage1.example.com -d /mnt/test -t 10",
		Args:    cmdutil.Exactly(),
		RunE:    env.RunE(o.run),
	}
	flags := cmd.Flags()
	flags.BoolVarP(&o.listen, "listen", "l", false, "be the server")
	flags.StringVarP(&o.address, "address", "a", "", "`HOST[:PORT]` at which the server listens (default: all addresses, port 32000)")
	flags.StringVarP(&o.server, "server", "s", "", "be the client of the server at `HOST[:PORT]`")
	flags.StringVarP(&o.dir, "directory", "d", "", "`DIR` on the disk to check")
	flags.IntVarP(&o.threads, "threads", "t", 10, "number of writers, each with a file of 4 MiB")
	flags.StringVar(&o.codeFile, "code-file", "", "`FILE` with the server's code (default: /var/lib/pstorage/hwflush-check.code)")
	flags.DurationVar(&o.duration, "time", 0, "end the check after writing for `TIME` (default: go on until the power fails)")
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
		return cmdutil.Usagef("give -l on the machine that keeps its power, and -s HOST -d DIR on the one with the disk")
	case o.listen && (o.dir != "" || o.duration != 0):
		return cmdutil.Usagef("-d and --time are for the client (-s)")
	case o.listen:
		return nil
	case o.address != "":
		return cmdutil.Usagef("-a is for the server (-l); the client takes -s HOST:PORT")
	case o.dir == "":
		return cmdutil.Usagef("which disk? Name a folder on it with -d DIR")
	case !cmdutil.IsDir(o.dir):
		return cmdutil.Usagef("there is no folder %s: is the disk mounted?", o.dir)
	case o.threads < 1 || o.threads > flushcheck.MaxWriters:
		return cmdutil.Usagef("-t %d: must be 1 to %d", o.threads, flushcheck.MaxWriters)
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
		return flushcheck.Code{}, fmt.Errorf("the code: %w", err)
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
		fmt.Fprintf(env.Err, "warning: the code cannot be kept for the next start (--code-file names another place): %v\n", err)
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
		return nil, cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf("%w; put the code that the server shows into %s", err, codePath(env, o)))
	}
	fmt.Fprint(env.Terminal(), "The code that the server shows: ")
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
			env.Say("this is the first round in this folder")
		}
		return err
	}
	err = errors.Join(err, env.Print(verdict, "%s", verdict))
	if verdict.Files > 0 {
		return cmdutil.Coded(cmdutil.ExitDamaged, errors.Join(errors.New("do not use this disk until its write cache is off or protected, and it has passed"), err))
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
		env.Say("writing with %d threads: after 15 s or more, cut this machine's power, and then repeat this command", o.threads)
	})
	return env.Done(err, "ended without a power cut, after %d flushes (%.0f a second)", client.Flushed(), float64(client.Flushed())/time.Since(began).Seconds())
}
