package diskkey

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"pstorage/cli/systemd"
	"pstorage/internal/shell"
)

const (
	// commandTimeout bounds the wait for a key service.
	commandTimeout = 30 * time.Second
	// unitPath is what systemd gives its services.
	unitPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	// testVariable is set while a key command is tested, so that it cannot ask this program.
	testVariable = "PSTORAGE_TESTING_KEY_COMMAND"
)

// runCommand runs a key command in the environment of this process.
func runCommand(ctx context.Context, line string) (string, error) {
	out, err := output(ctx, []string{"/bin/sh", "-c", line}, func(*exec.Cmd) {})
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrCommand, err)
	}
	return out, nil
}

// diskUnit stands for all instances of pstorage-disk@.service.
var diskUnit = systemd.Disk("/")

// hasUnit reports whether systemd unlocks this store's disks.
func (s Store) hasUnit(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	return filepath.Join("/", s.Layout.Root) == "/" && systemd.Installed(ctx, diskUnit)
}

// runAsAtBoot runs a key command as pstorage-disk@.service does: without the caller's variables,
// terminal and input. Under systemd it runs as a transient unit, which also has the real unit's
// variables and credentials, and not the sandbox of a daemon.
func (s Store) runAsAtBoot(ctx context.Context, line string) (out string, err error) {
	if s.hasUnit(ctx) {
		out, err = runLikeUnit(ctx, line)
	} else {
		out, err = runDetached(ctx, nil, line)
	}
	if err != nil {
		return "", fmt.Errorf("%w as it runs at boot, without the shell's variables and terminal: %w", ErrCommand, err)
	}
	return out, nil
}

func runLikeUnit(ctx context.Context, line string) (string, error) {
	asking, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	inputs, unknown := systemd.InputsOf(asking, diskUnit)
	out, err := runDetached(ctx, transientUnit(inputs), line)
	if err == nil {
		return out, nil
	}
	if _, unstartable := runDetached(ctx, transientUnit(inputs), "true"); unstartable == nil {
		return "", errors.Join(err, unknown)
	}
	if _, unusable := runDetached(ctx, transientUnit(systemd.Inputs{}), "true"); unusable != nil { // systemd-run needs root and D-Bus
		return runDetached(ctx, nil, line)
	}
	return "", fmt.Errorf(`a credential or an environment file of pstorage-disk@.service cannot be loaded; `+
		`run "systemctl cat pstorage-disk@" to list them: %w`, err)
}

// transientUnit returns the words that run a program in a new unit. Only failures reach the
// journal, because a host tests its command every minute.
func transientUnit(inputs systemd.Inputs) []string {
	return append([]string{"systemd-run", "--no-ask-password", "--quiet", "--pipe", "--wait", "--collect", "--description=pstorage disk key command",
		"--property=LogLevelMax=notice", fmt.Sprint("--property=RuntimeMaxSec=", commandTimeout.Seconds())},
		inputs.Arguments("pstorage-key-"+rand.Text()+".service")...)
}

func runDetached(ctx context.Context, launcher []string, line string) (string, error) {
	return output(ctx, append(launcher, "/bin/sh"), func(c *exec.Cmd) {
		// The line is no argument, because systemd would expand its variables, and log it.
		c.Stdin = strings.NewReader(testVariable + "=1 exec /bin/sh -c " + shell.Quote(line) + " </dev/null\n")
		c.Env, c.SysProcAttr = []string{unitPath, "USER=root"}, &syscall.SysProcAttr{Setsid: true}
		c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
	})
}

func output(ctx context.Context, args []string, prepare func(*exec.Cmd)) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, commandTimeout, fmt.Errorf("no result within %v", commandTimeout))
	defer cancel()
	var complaints bytes.Buffer
	command := exec.CommandContext(ctx, args[0], args[1:]...)
	command.Dir, command.Stderr, command.WaitDelay = "/", &complaints, time.Second
	prepare(command)
	out, err := command.Output()
	if err = cmp.Or(context.Cause(ctx), err); err != nil && complaints.Len() > 0 {
		err = fmt.Errorf("%w: %.500s", err, strings.TrimSpace(complaints.String()))
	}
	return string(out), err
}
