package disk

import (
	"context"
	"sync"

	"pstorage/cli/cmdutil"
	"pstorage/cli/internal/announce"
	"pstorage/cli/provision"
)

// announcer reports the disks that cannot be mounted to their clusters, so that stat names them.
// Unlocking never waits for it.
type announcer struct {
	env     *cmdutil.Env
	cancel  func() // nil: nothing is being reported
	running sync.WaitGroup
}

// announce replaces the disks that are reported. The leader forgets those that no longer are.
func (a *announcer) announce(ctx context.Context, failed map[provision.Disk]error) {
	a.stop()
	ctx, a.cancel = context.WithCancel(ctx)
	for d, reason := range failed {
		a.running.Go(func() { announce.Unmounted(ctx, a.env, d.Cluster, d.Mount, reason) })
	}
}

func (a *announcer) stop() {
	if a.cancel != nil {
		a.cancel()
	}
	a.running.Wait()
}
