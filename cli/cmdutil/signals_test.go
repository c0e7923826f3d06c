package cmdutil

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/spf13/cobra"
)

func TestOnlyABrokenOutputStopsACommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, output, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer output.Close()
		pipes, stopped := make(chan os.Signal, 1), make(chan struct{})
		go func() {
			awaitBrokenPipe(t.Context(), pipes, int(output.Fd()))
			close(stopped)
		}()
		pipes <- syscall.SIGPIPE
		synctest.Wait()
		select {
		case <-stopped:
			t.Fatal("the signal of a broken connection stops it")
		default:
		}
		if err := reader.Close(); err != nil {
			t.Fatal(err)
		}
		pipes <- syscall.SIGPIPE
		<-stopped
	})
}

func TestADelayedSignalEndsTheProcessAfterTheCleanup(t *testing.T) {
	const child = "PSTORAGE_TEST_DELAYED_SIGNAL"
	if os.Getenv(child) != "" {
		cmd := &cobra.Command{}
		cmd.SetContext(t.Context())
		Reraise(ExitCode(DelaySignals(cmd, func(ctx context.Context) error {
			_ = syscall.Kill(os.Getpid(), syscall.SIGTERM) // the parent notices a failure
			<-ctx.Done()
			fmt.Print("cleaned up")
			return ctx.Err()
		})))
		return
	}
	command := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	command.Env = append(os.Environ(), child+"=1")
	if out, err := command.Output(); string(out) != "cleaned up" || fmt.Sprint(err) != "signal: terminated" {
		t.Errorf("it printed %q, and ended with %v", out, err)
	}
}
