package daemon

import (
	"context"
	"maps"
	"sync"

	"pstorage/admin"
	"pstorage/meta/mirrorpb"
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
func runJobs(config admin.Config, host string, r *Service) {
	c := admin.New(config)
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { c.RunJobs(ctx, host, jobHandlers(c)) })
	running.Go(func() { c.MirrorSite().Serve(ctx) })
	closeRest := r.Close
	r.Close = func() error {
		stop()
		running.Wait()
		_ = c.Close() // it has only connections
		return closeRest()
	}
}
