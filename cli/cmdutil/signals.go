package cmdutil

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

// WithSignals calls f with a context that a signal ends, so that f can remove its temporary
// resources. It also ends when nobody reads the output any more, and when the terminal is gone; the
// latter is ignored under nohup.
func WithSignals(cmd *cobra.Command, f func(context.Context) error) error {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(cmd.Context(), signals...)
	defer stop()
	pipes := make(chan os.Signal, 1)
	signal.Notify(pipes, syscall.SIGPIPE)
	defer signal.Stop(pipes)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		awaitBrokenPipe(ctx, pipes, syscall.Stdout, syscall.Stderr)
		cancel()
	}()
	err := f(ctx)
	if err != nil && (ctx.Err() != nil || isBroken(syscall.Stdout)) {
		return fmt.Errorf("interrupted: %w", err)
	}
	return err
}

// awaitBrokenPipe returns when a SIGPIPE has come from one of these descriptors, or ctx has ended.
// A write to a server that has died raises that signal too, and is no reason to stop.
func awaitBrokenPipe(ctx context.Context, pipes <-chan os.Signal, descriptors ...int) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-pipes:
			if slices.ContainsFunc(descriptors, isBroken) {
				return
			}
		}
	}
}

// isBroken reports whether nobody reads what is written to a descriptor.
func isBroken(fd int) bool {
	polled := []unix.PollFd{{Fd: int32(fd)}}
	_, err := unix.Poll(polled, 0)
	return err == nil && polled[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
}
