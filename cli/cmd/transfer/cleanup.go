package transfer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
)

const cleanUpName = "clean-up"

// cleanerMessage is a line of the standard input of clean-up.
type cleanerMessage struct {
	admin.TempResource
	Done bool `json:"done,omitempty"` // the command has removed everything itself
}

// cleaner is the process that removes a command's temporary resources if the command is killed. It
// is started with the first resource.
type cleaner struct {
	env   *cmdutil.Env
	stdin io.WriteCloser
}

func (c *cleaner) track(r admin.TempResource) (err error) {
	if c.env.StartCleaner == nil {
		return nil
	}
	if c.stdin == nil {
		if c.stdin, err = c.env.StartCleaner(c.env); err != nil {
			return fmt.Errorf("start the cleanup process: %w", err)
		}
	}
	return json.NewEncoder(c.stdin).Encode(r)
}

func (c *cleaner) stop() {
	if c.stdin != nil {
		_ = json.NewEncoder(c.stdin).Encode(cleanerMessage{Done: true}) // without this message it looks for resources that are gone
		_ = c.stdin.Close()
	}
}

// StartCleaner implements Env.StartCleaner: it starts this program again, in a session of its own.
func StartCleaner(env *cmdutil.Env) (io.WriteCloser, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	args := []string{cleanUpName, "--timeout", env.Timeout.String()}
	if env.Cluster != "" {
		args = append(args, "-c", env.Cluster)
	}
	if len(env.Servers) > 0 {
		args = append(args, "-b", strings.Join(env.Servers, ","))
	}
	cmd := exec.Command(program, args...)
	cmd.Args[0], cmd.Dir, cmd.SysProcAttr = cmdutil.ProgramName, "/", &syscall.SysProcAttr{Setsid: true}
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return in, cmd.Process.Release()
}

// CleanUpCommand returns the command clean-up, which is hidden.
func CleanUpCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use: cleanUpName, Short: "Clean up after a killed export, import or convert", Hidden: true,
		Long: "The export, import and convert commands start this process automatically. It reads a list of\n" +
			"temporary objects from standard input and deletes them if the input ends before the command reports\n" +
			"completion.",
		Example: "  pstorage clean-up < /dev/null",
		Args:    cmdutil.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runCleanUp(cmd.Context(), env) },
	}
}

func runCleanUp(ctx context.Context, env *cmdutil.Env) error {
	var all []admin.TempResource
	for in := json.NewDecoder(env.In); ; {
		var m cleanerMessage
		switch err := in.Decode(&m); {
		case errors.Is(err, io.EOF):
			return env.Admin().CleanUp(ctx, all)
		case err != nil:
			return cmdutil.Usagef("standard input: %w", err)
		case m.Done:
			return nil
		}
		all = append(all, m.TempResource)
	}
}
