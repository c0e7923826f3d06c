package agent

import (
	"context"
	"slices"
)

// probeServers probes the given chunk servers from now on. The caller holds Agent.mu.
func (a *Agent) probeServers(addresses []string) {
	for address, stop := range a.probes {
		if !slices.Contains(addresses, address) {
			stop()
			delete(a.probes, address)
			delete(a.reached, address)
		}
	}
	for _, address := range addresses {
		if a.cfg.Prober != nil && a.probes[address] == nil {
			ctx, stop := context.WithCancel(a.ctx)
			a.probes[address] = stop
			a.wg.Go(func() { a.probe(ctx, address) })
		}
	}
}

func (a *Agent) probe(ctx context.Context, address string) {
	a.cfg.Prober.run(ctx, address, func(reached bool) {
		a.mu.Lock()
		defer a.mu.Unlock()
		if ctx.Err() == nil {
			a.reached[address] = reached
		}
	})
}
