package agent

import (
	"context"
	"slices"
	"time"

	"pstorage/internal/retry"
)

// The sum of these must stay well below the time for which the leader wants a steady result.
const (
	probeInterval = 500 * time.Millisecond
	probeTimeout  = 500 * time.Millisecond
)

// serverProbe finds out which chunk servers the node can reach. It only opens TCP connections,
// which the server's kernel accepts. A handshake would wait for the node's earlier requests, so a
// hung disk would look like a fault of this node's network.
type serverProbe struct {
	addresses []string
	reached   map[string]bool
	stop      context.CancelFunc // nil: there was no probe yet
}

// probeServers probes the given addresses from now on. The caller holds Agent.mu.
func (a *Agent) probeServers(addresses []string) {
	if a.cfg.Dial == nil || slices.Equal(addresses, a.probe.addresses) {
		return
	}
	if a.probe.stop != nil {
		a.probe.stop()
	}
	ctx, stop := context.WithCancel(a.ctx)
	reached := map[string]bool{}
	a.probe = serverProbe{addresses, reached, stop}
	for _, address := range addresses {
		a.wg.Go(func() {
			for again := true; again; again = retry.Wait(ctx.Done(), probeInterval) {
				ok := a.connects(ctx, address)
				a.mu.Lock()
				reached[address] = ok
				a.mu.Unlock()
			}
		})
	}
}

func (a *Agent) connects(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	c, err := a.cfg.Dial(ctx, "tcp", address)
	if err == nil {
		_ = c.Close() // nothing was sent
	}
	return err == nil
}
