package cmdutil

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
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
