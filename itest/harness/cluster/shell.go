package cluster

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	// bootTimeout is how long a guest may take to boot: all of its instructions are emulated, perhaps
	// with another guest on the same machine.
	bootTimeout = 4 * time.Minute
	// answerMark begins the line that follows a command's output and has its exit code
	// (itest/acceptance/guest/vm-shell.sh).
	answerMark = "=> "
)

// Shell is a virtual machine that runs one command at a time. Only one goroutine at a time may use
// it.
type Shell struct {
	*Process

	in      io.Writer
	printed strings.Builder // output of the running command; only for Process.read
	answers chan answer     // has room for the answer of the running command
}

type answer struct {
	out  string
	code int
}

// BootShell boots a guest that runs commands. script defines them, and ends with shell.sh. The
// guest keeps its files in dir. options are those of the guest script, and enter is the beginning
// of the command line.
func BootShell(ctx context.Context, enter []string, scripts, dir, script string, options ...string) (*Shell, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	line := append(enter[:len(enter):len(enter)], filepath.Join(scripts, "vm"), "boot", "-w", dir, "-f", filepath.Join(scripts, "shell.sh"))
	line = append(append(line, options...), filepath.Join(scripts, script))
	p, err := prepare(filepath.Base(dir), filepath.Join(dir, "log"), nil, line...)
	if err != nil {
		return nil, err
	}
	s := &Shell{Process: p, answers: make(chan answer, 1)}
	p.onLine = s.hear
	if s.in, err = p.command.StdinPipe(); err != nil {
		return nil, err
	}
	if err := p.boot(ctx, dir); err != nil {
		return nil, err
	}
	return s, nil
}

// hear handles a line that the guest has printed.
func (s *Shell) hear(line string) {
	code, isEnd := strings.CutPrefix(line, answerMark)
	if !isEnd {
		s.printed.WriteString(line + "\n")
		return
	}
	a := answer{out: strings.TrimSpace(s.printed.String())}
	s.printed.Reset()
	var err error
	if a.code, err = strconv.Atoi(code); err != nil {
		a.code = -1
	}
	select {
	case s.answers <- a:
	default: // Do has given up
	}
}

// Do runs a command in the guest and returns its output. If the exit code is not 0, it returns an
// error with the output.
func (s *Shell) Do(ctx context.Context, command string) (string, error) {
	fmt.Fprintln(s.log, "+", command)
	if _, err := io.WriteString(s.in, command+"\n"); err != nil {
		return "", fmt.Errorf("%s: %s: %w", s.Name, command, err)
	}
	select {
	case a := <-s.answers:
		if a.code != 0 {
			return a.out, fmt.Errorf("%s: %s: exit code %d\n%s", s.Name, command, a.code, a.out)
		}
		return a.out, nil
	case <-s.done:
		return "", fmt.Errorf("%s: %s: the guest has ended", s.Name, command)
	case <-ctx.Done():
		return "", fmt.Errorf("%s: %s: no answer: %w", s.Name, command, ctx.Err())
	}
}
