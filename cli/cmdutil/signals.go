package cmdutil

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

// WithSignals calls f with a context that a signal ends, so that f can remove its temporary
// resources. It also ends when nobody reads the output any more, and when the terminal is gone; the
// latter is ignored under nohup.
func WithSignals(cmd *cobra.Command, f func(context.Context) error) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), endingSignals()...)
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

// DelaySignals is WithSignals for a command that must still end by the signal once f has cleaned
// up. Only then does Ctrl-C also stop a shell's loop. See Reraise.
func DelaySignals(cmd *cobra.Command, f func(context.Context) error) error {
	caught := make(chan os.Signal, 1)
	signal.Notify(caught, endingSignals()...)
	err := WithSignals(cmd, f)
	signal.Stop(caught)
	if len(caught) == 0 {
		return err
	}
	return Coded(exitSignal+int((<-caught).(syscall.Signal)), err)
}

// exitSignal plus its number is the exit code by which a shell reports a fatal signal.
const exitSignal = 128

// Reraise ends the process by the signal that an exit code of DelaySignals stands for. It returns
// for any other code.
func Reraise(code int) {
	if s := syscall.Signal(code - exitSignal); slices.Contains(endingSignals(), os.Signal(s)) {
		runtime.LockOSThread() // a signal to this thread arrives before the call returns
		defer runtime.UnlockOSThread()
		_ = unix.Tgkill(unix.Getpid(), unix.Gettid(), s) // then the exit code has to do
	}
}

func endingSignals() []os.Signal {
	if signal.Ignored(syscall.SIGHUP) {
		return []os.Signal{os.Interrupt, syscall.SIGTERM}
	}
	return []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP}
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
