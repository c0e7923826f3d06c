package cs

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/meta/metapb"
)

// replayReportInterval is how often a starting server reports the progress of its journal replay:
// as often as running servers send heartbeats.
const replayReportInterval = heartbeatInterval

// replayReporter reports the progress of the write journal's replay to the process that starts the
// server, and to the metadata servers.
type replayReporter struct {
	s           *Server
	done, total atomic.Int64
	started     chan struct{} // closed when the store first reports progress
	once        sync.Once
	wg          sync.WaitGroup
	stop        context.CancelFunc
}

// reportReplay starts to report, until end is called.
func (s *Server) reportReplay(ctx context.Context) *replayReporter {
	t := &replayReporter{s: s, started: make(chan struct{})}
	ctx, t.stop = context.WithCancel(ctx)
	t.wg.Go(func() { t.run(ctx) })
	return t
}

func (t *replayReporter) end() {
	t.stop()
	t.wg.Wait()
}

// progress returns the callback for the store. The callback returns the error of ctx, which ends
// the replay.
func (t *replayReporter) progress(ctx context.Context) func(done, total int64) error {
	return func(done, total int64) error {
		t.done.Store(done)
		t.total.Store(total)
		t.once.Do(func() { close(t.started) })
		return ctx.Err()
	}
}

func (t *replayReporter) run(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-t.started:
	}
	ticker := time.NewTicker(replayReportInterval)
	defer ticker.Stop()
	for last := int64(-1); ; {
		done, total := t.done.Load(), t.total.Load()
		if t.s.cfg.Replaying != nil && done != last { // a replay that hangs is not reported as progress
			t.s.cfg.Replaying(done, total)
		}
		last = done
		t.reportToCluster(ctx, done, total)
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// reportToCluster reports to the metadata servers, for status commands. Errors are ignored: the
// server starts without metadata servers too.
func (t *replayReporter) reportToCluster(ctx context.Context, done, total int64) {
	ctx, cancel := context.WithTimeout(ctx, replayReportInterval)
	defer cancel()
	id := t.s.id
	_, _ = t.s.meta.Starting(ctx, &metapb.StartingRequest{Id: id.Server, ClusterId: id.ClusterID[:],
		Replay: &metapb.Replay{Done: uint64(done), Total: uint64(total)}})
}
