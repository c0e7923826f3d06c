package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

// searchPath is the only part of the environment that a command gets besides the event.
const searchPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// newCommand returns a sender that runs a program for each event, with the event on its standard
// input and in its environment. What the program writes to standard error goes to the daemon's.
func newCommand(words []string) (sender, error) {
	if len(words) == 0 || !filepath.IsAbs(words[0]) {
		return nil, errors.New("command requires the absolute path of an executable, optionally followed by arguments")
	}
	return func(ctx context.Context, n notice) error {
		info, err := os.Stat(words[0])
		if err == nil {
			err = trusted(words[0], info)
		}
		if err != nil {
			return err
		}
		return run(ctx, words, n)
	}, nil
}

func run(ctx context.Context, words []string, n notice) error {
	text, err := json.Marshal(n)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Dir, cmd.Stdin, cmd.Stderr = "/", bytes.NewReader(append(text, '\n')), os.Stderr
	cmd.Env = []string{searchPath, "PSTORAGE_CLUSTER=" + n.Cluster, "PSTORAGE_EVENT=" + n.Event.Event, "PSTORAGE_SEVERITY=" + n.Severity,
		"PSTORAGE_ENDED=" + strconv.FormatBool(n.Ended), "PSTORAGE_TEXT=" + n.Text}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // with what it has started
	cmd.WaitDelay = time.Second
	switch err := cmd.Run(); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("%s timed out after %v", words[0], sendTimeout)
	default:
		return fmt.Errorf("%s: %w", words[0], err)
	}
}
