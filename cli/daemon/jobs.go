package daemon

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"

	"pstorage/admin"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/meta/services/jobs/worker"
	"pstorage/meta/snapshots/consolidate"
)

// jobHandlers returns the kinds of background jobs that a front end runs.
func jobHandlers(c *admin.Client) map[string]worker.Handler {
	handlers := c.BackupHandlers(admin.OpenRepository)
	handlers[mirrorpb.JobKind] = c.MirrorHandler()
	handlers[consolidate.JobKind] = c.MergeHandler()
	maps.Copy(handlers, c.TaskHandlers())
	return handlers
}

// runJobs makes a service a worker for the cluster's background jobs, and a listener for its
// mirror peers.
func runJobs(h Runtime, config admin.Config, host string, r *Service) {
	c := admin.New(config)
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { c.RunJobs(ctx, host, jobHandlers(c)) })
	var results atomic.Pointer[[]error]
	results.Store(new([]error))
	var addresses atomic.Pointer[metapb.MirrorAddresses]
	h.self.AddFindings(func(v *metapb.Vitals) { v.Mirror = addresses.Load() })
	site := c.MirrorSite()
	site.Listened = func(own []string, failures []error) {
		addresses.Store(&metapb.MirrorAddresses{Own: own})
		results.Store(&failures)
	}
	running.Go(func() { site.Serve(ctx) })
	others := siblings{commands: []string{daemons.Targets}}
	h.upkeep.observe(ctx, "mirror", portAdvice, func() error { return others.filter(*results.Load()...) })
	closeRest := r.Close
	r.Close = func() error {
		stop()
		running.Wait()
		_ = c.Close() // it has only connections
		return closeRest()
	}
}
