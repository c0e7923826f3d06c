package hotplug

import (
	"context"
	"log/slog"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"pstorage/internal/retry"
)

// Runner keeps chunk servers running.
type Runner interface {
	// Start starts the chunk server in a folder, unless it runs, and again whenever it ends.
	Start(dir string) error
	// Stop ends it, if it runs. Afterwards it makes no more system calls.
	Stop(dir string) error
	// Close is called when the daemon ends.
	Close()
}

const (
	// stopTimeout is how long a child has to end after SIGTERM, and then after SIGKILL.
	stopTimeout = 6 * time.Second
	// A child that fails is started again after a pause, which doubles up to longestPause.
	firstPause   = time.Second
	longestPause = time.Minute
)

// Children runs chunk servers as children of the daemon, on a host without systemd. They end with
// it.
type Children struct {
	// Command returns the command that runs the chunk server in a folder until SIGTERM.
	Command func(ctx context.Context, dir string) *exec.Cmd
	Log     *slog.Logger

	mu      sync.Mutex
	running map[string]*child // by folder
}

type child struct {
	stop context.CancelFunc
	done chan struct{}
}

// Start implements Runner.
func (c *Children) Start(dir string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running[dir] != nil {
		return nil
	}
	if c.running == nil {
		c.running = map[string]*child{}
	}
	ctx, stop := context.WithCancel(context.Background())
	started := &child{stop, make(chan struct{})}
	c.running[dir] = started
	go func() {
		defer close(started.done)
		c.supervise(ctx, dir)
	}()
	return nil
}

func (c *Children) supervise(ctx context.Context, dir string) {
	runtime.LockOSThread() // the parent-death signal comes when this thread ends
	defer runtime.UnlockOSThread()
	for backoff := retry.NewBackoff(firstPause, longestPause); ; {
		command, began := c.Command(ctx, dir), time.Now()
		command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM, Setpgid: true}
		command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) }
		command.WaitDelay = stopTimeout
		err := command.Run()
		if ctx.Err() != nil {
			return
		}
		if time.Since(began) > longestPause {
			backoff.Reset()
		}
		wait := backoff.NextBackOff()
		c.Log.Warn("chunk server exited; restarting it", "dir", dir, "error", err, "after", wait)
		if retry.Sleep(ctx, wait) != nil {
			return
		}
	}
}

// Stop implements Runner.
func (c *Children) Stop(dir string) error {
	c.mu.Lock()
	stopped := c.running[dir]
	delete(c.running, dir)
	c.mu.Unlock()
	if stopped == nil {
		return nil
	}
	stopped.stop()
	select {
	case <-stopped.done:
	case <-time.After(2 * stopTimeout):
		c.Log.Warn("chunk server was killed but is still blocked on disk I/O", "dir", dir)
	}
	return nil
}

// Close implements Runner. It stops all children at once.
func (c *Children) Close() {
	var stopping sync.WaitGroup
	c.mu.Lock()
	for dir := range c.running {
		stopping.Go(func() { _ = c.Stop(dir) }) // it does not fail
	}
	c.mu.Unlock()
	stopping.Wait()
}
