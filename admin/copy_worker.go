package admin

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore"
	"pstorage/internal/retry"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/meta/services/jobs/worker"
	"pstorage/meta/snapshots/consolidate"
	"pstorage/meta/snapshots/liveness"
)

// copyProgressInterval is how often a copy passes its progress to the worker's heartbeat.
const copyProgressInterval = 500 * time.Millisecond

// MergeHandler returns the handler for the jobs of consolidate.JobKind, for RunJobs. They fill the
// copies that shorten chains and compact deleted snapshots.
func (c *Client) MergeHandler() worker.Handler {
	return worker.Handler{Slots: consolidate.MaxRunning, Run: func(ctx context.Context, offer []byte, progress func(done, total int64)) error {
		conn, err := c.Conn()
		if err != nil {
			return err
		}
		a := &copyAttempt{Client: conn.Client, jobs: metapb.NewJobsClient(conn.Client), offer: string(offer)}
		if err := c.fillCopy(ctx, a, progress); !a.withdrawn {
			return err
		}
		return nil // the leader offers the copy again if it still wants it
	}}
}

func (c *Client) fillCopy(ctx context.Context, a *copyAttempt, progress func(done, total int64)) error {
	host, err := c.ThisHost()
	if err != nil {
		return err
	}
	work, err := a.get(ctx)
	if err != nil {
		return fmt.Errorf("cannot get the merge from the leader: %w", err)
	}
	var reached atomic.Int64
	var reporter sync.WaitGroup
	done := make(chan struct{})
	defer reporter.Wait()
	defer close(done)
	reporter.Go(func() {
		retry.Every(done, copyProgressInterval, nil, func() { progress(reached.Load(), int64(work.File.GetSize())) })
	})
	id := uuid.New()
	filler := blockstore.Compactor(blockstore.Config{HostID: host.ID, Logger: c.config.Logger, Dial: c.config.DialChunks})
	as := &metapb.Client{Id: id[:], Incarnation: 1, Host: host.Name}
	if err := filler.Fill(ctx, a, as, work.File, work.Base, liveness.Decode(work.Above, work.Dead), &reached); err != nil {
		return err
	}
	_, err = a.jobs.ReportCopy(ctx, &metapb.ReportCopyRequest{Offer: a.offer, Epoch: a.epoch})
	return a.note(err)
}

// copyAttempt connects the block client that fills a copy to the metadata servers. It embeds the
// concrete client, which also supplies the host's credentials for chunk servers.
type copyAttempt struct {
	*client.Client
	jobs      metapb.JobsClient
	offer     string
	epoch     uint64 // of its lease
	withdrawn bool
}

// note returns the error of a call about the offer, and records whether the offer has ended.
func (a *copyAttempt) note(err error) error {
	a.withdrawn = status.Code(err) == codes.NotFound
	return err
}

// get returns the work of the offer, with all of its dead blocks.
func (a *copyAttempt) get(ctx context.Context) (*metapb.GetCopyReply, error) {
	var dead []*metapb.DeadBlocks
	for {
		page, err := a.jobs.GetCopy(ctx, &metapb.GetCopyRequest{Offer: a.offer, Skip: uint32(len(dead))})
		if a.note(err) != nil {
			return nil, err
		}
		if dead = append(dead, page.Dead...); !page.More {
			page.Dead = dead
			return page, nil
		}
	}
}

// Open opens the copy through the offer, because the leader refuses an ordinary request.
func (a *copyAttempt) Open(ctx context.Context, in *metapb.OpenRequest, opts ...grpc.CallOption) (*metapb.OpenReply, error) {
	out, err := a.jobs.OpenCopy(ctx, &metapb.OpenCopyRequest{Offer: a.offer, Open: in}, opts...)
	a.epoch = out.GetEpoch()
	return out, a.note(err)
}
