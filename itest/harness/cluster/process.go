// Package cluster runs pstorage's daemons as processes, for tests, measurements and the acceptance
// trials.
//
// # DESIGN
//
// Invariant: the package ends every process that it has started, by its process number, at the
// latest in Stop. If the test dies first, the kernel kills the processes (parent-death signal). All
// files are in one folder. Daemons are on free ports of the loopback, or each in a place of its own
// (a network namespace of itest/harness/hosts).
//
// Goroutines: one for each process. It copies the process's standard output (that of a Shell also
// to Do), and then waits for its end.
package cluster

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

const (
	// readyTimeout is how long a daemon may take until it is ready: checking many chunks takes time.
	readyTimeout = 60 * time.Second
	// stopTimeout is how long a daemon may take to end after SIGTERM. Then Stop kills it and returns
	// an error.
	stopTimeout = time.Minute
)

// Process is a running daemon.
type Process struct {
	Name string
	Ways []string // the lines it printed before "ready"

	metrics      string // address of its metrics page, or empty
	command      *exec.Cmd
	startTimeout time.Duration     // how long it may take to get ready
	onLine       func(line string) // called with each line after "ready", unless nil
	done         chan struct{}     // closed when the process has ended
	err          error             // from Wait; valid after done
	log          *os.File
}

// Start runs a command and waits until it is ready. Its log goes to logPath.
func Start(ctx context.Context, name, logPath string, env []string, command ...string) (*Process, error) {
	p, err := prepare(name, logPath, env, command...)
	if err != nil {
		return nil, err
	}
	return p, p.begin(ctx)
}

func prepare(name, logPath string, env []string, command ...string) (*Process, error) {
	log, err := os.OpenFile(logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	p := &Process{Name: name, log: log, startTimeout: readyTimeout, done: make(chan struct{}), command: exec.Command(command[0], command[1:]...)}
	// The state of a test's cluster must not depend on the health of this machine's disks.
	p.command.Env = append(append(os.Environ(), "PSTORAGE_SMARTCTL=off"), env...)
	p.command.Stderr = log
	p.command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return p, nil
}

func (p *Process) begin(ctx context.Context) error {
	out, err := p.command.StdoutPipe()
	if err == nil {
		err = p.command.Start()
	}
	if err != nil {
		return errors.Join(err, p.log.Close())
	}
	ready := make(chan bool, 1)
	go p.read(out, ready)
	return p.waitReady(ctx, ready)
}

// read collects the lines before "ready", copies the others to the log, and then waits for the end
// of the process.
func (p *Process) read(out io.Reader, ready chan<- bool) {
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		if lines.Text() == "ready" {
			ready <- true
			break
		}
		p.Ways = append(p.Ways, lines.Text())
	}
	for lines.Scan() {
		fmt.Fprintln(p.log, lines.Text())
		if p.onLine != nil {
			p.onLine(lines.Text())
		}
	}
	p.err = p.command.Wait()
	_ = p.log.Close()
	close(p.done)
}

func (p *Process) waitReady(ctx context.Context, ready <-chan bool) error {
	ctx, cancel := context.WithTimeout(ctx, p.startTimeout)
	defer cancel()
	select {
	case <-ready:
		return nil
	case <-p.done:
		// A guest prints its errors to the standard output.
		return fmt.Errorf("%s ended at once: %v\n%s", p.Name, p.command.ProcessState, strings.Join(append(p.Ways, p.logTail()), "\n"))
	case <-ctx.Done():
		p.Kill()
		return fmt.Errorf("%s was not ready: %w\n%s", p.Name, ctx.Err(), p.logTail())
	}
}

// PID returns the process's number.
func (p *Process) PID() int { return p.command.Process.Pid }

// Signal sends a signal.
func (p *Process) Signal(s syscall.Signal) error { return p.command.Process.Signal(s) }

// Pause stops the process, and waits until none of its threads runs. Signal(SIGCONT) continues it.
func (p *Process) Pause() error {
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	for end := time.Now().Add(stopTimeout); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if stopped, err := p.standsStill(); stopped || err != nil {
			return err
		}
	}
	return fmt.Errorf("%s does not stop", p.Name)
}

// standsStill reads the state of each thread: the letter after the name in brackets
// (proc_pid_stat(5)).
func (p *Process) standsStill() (bool, error) {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.PID()))
	if err != nil || len(threads) == 0 {
		return false, fmt.Errorf("%s is gone: %w", p.Name, err)
	}
	for _, name := range threads {
		text, err := os.ReadFile(name)
		if at := bytes.LastIndexByte(text, ')'); err != nil || at < 0 || !bytes.HasPrefix(text[at:], []byte(") T")) {
			return false, nil // or the thread has ended
		}
	}
	return true, nil
}

// Kill kills the process, as a crash would, and waits for its end.
func (p *Process) Kill() {
	_ = p.command.Process.Kill()
	<-p.done
}

// Stop ends the process with SIGTERM, and returns how long that took. It returns an error if the
// process ended in another way, or had to be killed.
func (p *Process) Stop() (took time.Duration, err error) {
	select {
	case <-p.done:
		return 0, fmt.Errorf("%s had ended already: %v", p.Name, p.err)
	default:
	}
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return 0, err
	}
	return p.Wait()
}

// Wait waits for the end of a process that was told to end.
func (p *Process) Wait() (took time.Duration, err error) {
	began := time.Now()
	timer := time.NewTimer(stopTimeout)
	defer timer.Stop()
	select {
	case <-p.done:
	case <-timer.C:
		p.Kill()
		return time.Since(began), fmt.Errorf("%s had to be killed after %v\n%s", p.Name, stopTimeout, p.logTail())
	}
	if p.err != nil {
		return time.Since(began), fmt.Errorf("%s: %w\n%s", p.Name, p.err, p.logTail())
	}
	return time.Since(began), nil
}

// Ended reports whether the process has ended.
func (p *Process) Ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Logs returns for each daemon whether it has ended, and the last lines of its log, for the report
// of a failed test.
func (c *Cluster) Logs() string {
	var out strings.Builder
	for _, p := range c.Processes() {
		state := "runs"
		if p.Ended() {
			state = fmt.Sprintf("has ended: %v", p.err)
		}
		fmt.Fprintf(&out, "%s %s\n%s\n", p.Name, state, p.logTail())
	}
	return out.String()
}

// Log returns the path of the process's log.
func (p *Process) Log() string { return p.log.Name() }

// logTail returns the last lines of the log.
func (p *Process) logTail() string {
	text, err := os.ReadFile(p.Log())
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(lines[max(0, len(lines)-15):], "\n")
}

// URL returns the line in Ways that begins with a prefix, or "".
func (p *Process) URL(prefix string) string {
	for _, way := range p.Ways {
		if strings.HasPrefix(way, prefix) {
			return way
		}
	}
	return ""
}
