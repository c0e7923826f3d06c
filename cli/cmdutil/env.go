// Package cmdutil has what all commands share: the streams and flags of a run, the admin client,
// prompts, completion and exit codes.
package cmdutil

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"pstorage/admin"
	"pstorage/cli/print"
	"pstorage/meta/client"
	"pstorage/meta/networks"
)

// Env is one run of the program: its streams, and the flags that all commands share.
type Env struct {
	In           io.Reader
	Out, Err     io.Writer
	Getenv       func(string) string
	Interactive  bool
	ReadPassword func() ([]byte, error)
	// Dial replaces the connection to the metadata servers that the flags describe.
	Dial func(...client.Option) (*admin.Conn, error)
	// Networks replaces the request for the cluster's networks.
	Networks func() networks.Texts
	// Answers reports whether a metadata server runs at an address for clients.
	Answers func(ctx context.Context, address string) bool
	// StartCleaner starts the process that removes temporary resources if this one is killed. Nil:
	// there is none.
	StartCleaner func(env *Env) (io.WriteCloser, error)
	// Protect prepares the process for memory pressure. Nil: the command shares its process.
	Protect func() error
	// Execute runs another command line of this program, and returns its exit code.
	Execute func(ctx context.Context, env *Env, args []string) int
	// Hint adds what this host knows to the message that metadata servers do not answer.
	Hint func(env *Env, s client.Silence) string
	Args []string // the command line, without the program's name

	Cluster  string
	Servers  []string
	JSON     bool
	Timeout  time.Duration
	Insecure bool
	Closed   func() (bool, error) // whether the cluster protects the connections that the command makes others reach; nil: it does not
	LogLevel string
	Quiet    bool // notices are not printed
	WarnLast bool // warnings are printed by Close, below the result

	// What SelectCluster has found.
	implied    bool     // Cluster is this host's only cluster, and was not named
	candidates []string // this host's clusters, if there are several
	bypassed   []string // this host's clusters, if `pstorage up` takes precedence

	mu       sync.Mutex
	clients  map[string]*admin.Client
	warnings []string // held back by WarnLast
}

// Root returns the directory below which all absolute paths of configuration and state lie.
func (env *Env) Root() string {
	if env.Getenv == nil {
		return ""
	}
	return env.Getenv("PSTORAGE_ROOT")
}

// Show writes a view as JSON if --json was given, and otherwise as text.
func (env *Env) Show(view any, text func(io.Writer) error) error {
	if env.JSON {
		return print.JSON(env.Out, view)
	}
	return text(env.Out)
}

// Show is Env.Show for the result of an operation. If that has failed, it returns err instead.
func Show[T any](env *Env, view T, err error, text func(io.Writer, T) error) error {
	if err != nil {
		return err
	}
	return env.Show(view, func(w io.Writer) error { return text(w, view) })
}

// ShowJSON is Show for a result that has no text.
func (env *Env) ShowJSON(view any, err error) error {
	return Show(env, view, err, func(io.Writer, any) error { return nil })
}

// Result is Print for the result of an operation. If that has failed, it returns err instead.
func (env *Env) Result(view any, err error, format string, args ...any) error {
	if err != nil {
		return err
	}
	return env.Print(view, format, args...)
}

// Done returns the error of an operation. If there is none, it says what was done.
func (env *Env) Done(err error, format string, args ...any) error {
	if err == nil {
		env.Say(format, args...)
	}
	return err
}

// Print writes a view as JSON if --json was given, and otherwise a line of text.
func (env *Env) Print(view any, format string, args ...any) error {
	return env.Show(view, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, format+"\n", args...)
		return err
	})
}

// Warn writes warnings to standard error.
func (env *Env) Warn(warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(env.Err, "warning:", warning)
	}
}

// RunE adapts a command's run function to cobra.
func (env *Env) RunE(run func(context.Context, *Env, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error { return run(cmd.Context(), env, args) }
}

// Say writes a sentence for people. With --json it writes nothing, since the exit code says as
// much.
func (env *Env) Say(format string, args ...any) {
	if !env.JSON {
		fmt.Fprintf(env.Out, format+"\n", print.OneLine(args)...)
	}
}

// Logger returns a logger that writes to standard error.
func (env *Env) Logger() (*slog.Logger, error) { return env.LoggerTo(env.Err) }

// LoggerTo returns a logger that writes to w, at the level of --log-level.
func (env *Env) LoggerTo(w io.Writer) (*slog.Logger, error) {
	level, err := env.Level()
	if err != nil {
		return nil, err
	}
	return slog.New(env.LogHandler(w, level)), nil
}

// Level returns the value of --log-level.
func (env *Env) Level() (level slog.Level, err error) {
	if level.UnmarshalText([]byte(env.LogLevel)) != nil {
		return level, Usagef("--log-level %q: must be debug, info, warn or error", env.LogLevel)
	}
	return level, nil
}

// NeedCluster fails if no cluster was named. It is for commands that store or look up something
// under the cluster's name.
func (env *Env) NeedCluster() error {
	if err := env.errAmbiguous(); err != nil {
		return err
	}
	if env.Cluster == "" {
		return Usagef("no cluster specified; use -c NAME, such as -c pcs1")
	}
	return nil
}

// Absolute returns the absolute path of a directory, which stays valid wherever a daemon is
// started.
func Absolute(dir string) (string, error) {
	if dir == "" {
		return "", Usagef("no directory specified; use -r DIR")
	}
	return filepath.Abs(dir)
}

// DataHome returns the directory for a user's own data.
func (env *Env) DataHome() (string, error) {
	if dir := env.Getenv("XDG_DATA_HOME"); dir != "" {
		return filepath.Join(dir, "pstorage"), nil
	}
	if dir := env.Getenv("HOME"); dir != "" {
		return filepath.Join(dir, ".local/share/pstorage"), nil
	}
	return "", Usagef("no data directory specified, and HOME is not set; use --data DIR")
}

// MakeDir makes a directory that only its owner can read.
func MakeDir(dir string) error { return os.MkdirAll(dir, 0o700) }

// IsDir reports whether a path is a directory.
func IsDir(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && info.IsDir()
}

// OutIsTerminal reports whether standard output is a terminal.
func (env *Env) OutIsTerminal() bool {
	f, ok := print.Unescaped(env.Out).(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// OutWidth returns the number of columns of standard output, or 0 if it is not a terminal.
func (env *Env) OutWidth() (width int) {
	if f, ok := print.Unescaped(env.Out).(*os.File); ok {
		width, _, _ = term.GetSize(int(f.Fd())) // fails for pipes and files
	}
	return max(width, 0)
}
