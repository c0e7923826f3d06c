package daemon

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
)

// StartInBackground starts this program again with the same arguments and further ones, in a
// session of its own, and leaves it behind. It returns the first line that the new process prints,
// when it has begun its work, and its number. What the process has to say later is in the log. It
// begins in this directory, for the sake of relative paths, and has to leave it (LeaveDir).
func StartInBackground(ctx context.Context, env *cmdutil.Env, log string, further ...string) (line string, process int, err error) {
	if err := os.MkdirAll(filepath.Dir(log), 0o755); err != nil {
		return "", 0, err
	}
	to, err := os.OpenFile(log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return "", 0, err
	}
	defer to.Close()
	begun, err := to.Seek(0, io.SeekEnd)
	if err != nil {
		return "", 0, err
	}
	program, err := os.Executable()
	if err != nil {
		return "", 0, err
	}
	started := exec.CommandContext(ctx, program, slices.Concat(env.Args, further)...)
	started.Args[0] = cmdutil.ProgramName
	started.Stderr, started.SysProcAttr = to, &syscall.SysProcAttr{Setsid: true}
	out, err := started.StdoutPipe()
	if err != nil {
		return "", 0, err
	}
	if err := started.Start(); err != nil {
		return "", 0, err
	}
	line, err = bufio.NewReader(out).ReadString('\n')
	if err != nil {
		return "", 0, notStarted(env, started, log, begun)
	}
	return strings.TrimSpace(line), started.Process.Pid, started.Process.Release()
}

// notStarted shows what a process in the background has said, and returns its exit code.
func notStarted(env *cmdutil.Env, started *exec.Cmd, log string, begun int64) error {
	var ended *exec.ExitError
	if err := started.Wait(); !errors.As(err, &ended) {
		return errors.Join(errors.New("the background process exited unexpectedly"), err)
	}
	f, err := os.Open(log)
	if err != nil {
		return err
	}
	defer f.Close()
	said, err := io.ReadAll(io.NewSectionReader(f, begun, 1<<20))
	if err != nil {
		return err
	}
	reason := cmdutil.ErrPrinted
	for line := range bytes.Lines(said) {
		if d := (cmdutil.Diagnostic{}); json.Unmarshal(line, &d) == nil && d.ExitCode != 0 {
			reason = admin.Errorf(d.Code, "%s", d.Message) // with --json, this process reports it
		} else if _, err := env.Err.Write(line); err != nil {
			return err
		}
	}
	return cmdutil.Coded(ended.ExitCode(), reason)
}

// LeaveDir has a process that stays keep no file system in use.
func LeaveDir() error { return os.Chdir("/") }
