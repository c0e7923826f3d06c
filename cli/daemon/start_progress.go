package daemon

import (
	"sync"
	"syscall"
	"time"

	"pstorage/internal/retry"
)

// progressInterval is well below systemd's default start timeout of 90 s.
const progressInterval = 10 * time.Second

// extendStart extends the service manager's start timeout whenever progress has changed, until end
// is called. A start that hangs still times out.
func extendStart(notify func(state string), what string, progress func() int64) (end func()) {
	var watcher sync.WaitGroup
	done, first := make(chan struct{}), progress()
	watcher.Go(func() {
		last := first
		for retry.Wait(done, progressInterval) {
			if now := progress(); now != last {
				last = now
				notify(startingState(what))
			}
		}
		if last != first {
			notify(startedState)
		}
	})
	return func() { close(done); watcher.Wait() }
}

// diskBlocks counts the blocks that this process has read and written.
func diskBlocks() int64 {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for invalid arguments
	return usage.Inblock + usage.Oublock
}
