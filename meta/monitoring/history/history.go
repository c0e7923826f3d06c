// Package history keeps the last day of the cluster's load, latency, space and state, so that an
// administrator sees what was before without a monitoring system.
//
// # Format
//
// The state machine has a slot for each minute of the day (UTC). A slot holds a metapb.Sample in
// the encoding of Protocol Buffers, and is overwritten a day later. So the history is bounded
// whatever the clocks do, and has no job that cleans up.
//
// # DESIGN
//
// Invariant: the history costs Raft one small entry a minute, whatever the size of the cluster, and
// nothing waits for it. It is as durable as all metadata. A leader that ends loses only the minute
// that it was summing up.
//
// The leader reads the cluster's status a few times a minute, in the goroutine of Recorder.Run.
// Recorder.mu guards the present minute, and no other lock is taken under it.
package history

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

const (
	// Kept is how far the history goes back.
	Kept = fsm.SampleSlots * time.Minute
	// readInterval is shorter than the span of the daemons' averages, so that no peak is missed.
	readInterval = 10 * time.Second
	// readShare bounds the share of the time that reading takes, in a cluster with very many volumes.
	readShare = 20
)

// Cluster is the leading metadata server.
type Cluster interface {
	View(func(*fsm.View) error) error
	Propose(context.Context, *fsmpb.Command) (any, error)
	Status(context.Context, *metapb.StatusRequest) (*metapb.StatusReply, error)
}

// Recorder writes and reads the history during one leader's term.
type Recorder struct {
	cluster Cluster
	log     *slog.Logger

	mu     sync.Mutex
	minute *metapb.Sample // not written yet; nil: none. It is replaced, and never changed

	outlook atomic.Pointer[outlook] // cached for a minute
}

// New returns a Recorder. It records while Run runs.
func New(c Cluster, log *slog.Logger) *Recorder { return &Recorder{cluster: c, log: log} }

// Run records until the context ends.
func (r *Recorder) Run(ctx context.Context) {
	timer := time.NewTimer(readInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		began := time.Now()
		status, err := r.cluster.Status(ctx, &metapb.StatusRequest{})
		timer.Reset(max(readInterval, time.Since(began)*readShare))
		if err == nil && !slices.ContainsFunc(status.Conditions, isLeaderChange) { // else servers would seem to be missing
			r.add(ctx, reading(status, began))
		}
	}
}

// add sums up a reading. The first one of a minute has the minute before written.
func (r *Recorder) add(ctx context.Context, now *metapb.Sample) {
	switch before := r.present(); {
	case before == nil:
	case before.StartUnix == now.StartUnix:
		now = merge(before, now)
	default:
		if err := r.write(ctx, before); err != nil {
			r.log.Debug("cannot record a history sample", "error", err)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.minute = now
}

func (r *Recorder) present() *metapb.Sample {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.minute
}

// write commits a minute.
func (r *Recorder) write(ctx context.Context, s *metapb.Sample) error {
	data, err := proto.Marshal(s)
	if err != nil {
		return err
	}
	c := &fsmpb.RecordSample{Slot: uint32(uint64(s.StartUnix) / 60 % fsm.SampleSlots), Sample: data}
	_, err = r.cluster.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_RecordSample{RecordSample: c}})
	return err
}

func isLeaderChange(c *metapb.Condition) bool { return c.Code == catalog.LeaderChanged.String() }
