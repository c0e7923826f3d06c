package clitest

import (
	"os"
	"os/signal"
	"syscall"
)

// The first use of package signal starts goroutines that never end, so it must not be that of a
// command in a synctest bubble.
func init() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGPIPE)
	signal.Stop(signals)
}
