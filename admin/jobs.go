package admin

import (
	"context"

	"pstorage/admin/views"
	"pstorage/meta/metapb"
	"pstorage/meta/services/jobs/worker"
)

// Jobs returns the background jobs that are running or due, with their progress.
func (c *Client) Jobs(ctx context.Context) (views.Jobs, error) {
	var reply *metapb.ListJobsReply
	err := c.do(ctx, "jobs", func(ctx context.Context, conn *Conn) (err error) {
		reply, err = metapb.NewJobsClient(conn.Client).ListJobs(ctx, &metapb.ListJobsRequest{})
		return err
	})
	return views.NewJobs(reply), err
}

// RunJobs runs the jobs that the leader assigns to a host, until the context ends. handlers has an
// entry for each kind of job.
func (c *Client) RunJobs(ctx context.Context, host string, handlers map[string]worker.Handler) {
	worker.Run(ctx, worker.Config{Host: host, Handlers: handlers, Poll: c.pollJobs, Logger: c.config.Logger})
}

func (c *Client) pollJobs(ctx context.Context, request *metapb.PollRequest) (reply *metapb.PollReply, err error) {
	err = c.Call(ctx, func(ctx context.Context, conn *Conn) (err error) {
		reply, err = metapb.NewJobsClient(conn.Client).Poll(ctx, request)
		return err
	})
	return reply, err
}
