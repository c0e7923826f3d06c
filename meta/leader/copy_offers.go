package leader

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/services/jobs"
	"pstorage/meta/snapshots/consolidate"
	"pstorage/meta/snapshots/liveness"
)

const (
	// offerInterval is how often the leader checks on an offer or on the lease of a copy.
	offerInterval = 250 * time.Millisecond
	// offerRetry is short, because the next attempt is on another host.
	offerRetry = 2 * time.Second
	// deadPageBytes keeps a reply well below the limit of gRPC.
	deadPageBytes = 1 << 20
)

var (
	errWithdrawn = fmt.Errorf("the leader has withdrawn this merge: %w", fsm.ErrNotFound)
	errNoWorker  = errors.New("no front end can fill the copy")
)

// CopyOffers has the workers in the front ends fill copies.
//
// An offer is the job of filling one copy with one map of dead blocks. It has a random ID and
// exists only in this leader's memory, while the engine waits for it. A worker gets the lease only
// through a current offer, and only its report of the last such lease completes the offer. The
// outcome of the job does not count. So a stale worker can neither open a copy nor complete it, and
// the next holder fences its writes (CopyFlush).
type CopyOffers struct {
	l *Leader

	mu     sync.Mutex
	offers []*copyOffer // the oldest first
}

type copyOffer struct {
	jobs.Job // its key is the ID of the offer
	file     *fsm.File
	above    uint32
	dead     []*metapb.DeadBlocks

	granted uint64        // the epoch of the last lease; guarded by CopyOffers.mu
	filled  atomic.Uint64 // the epoch that a worker has reported
	wake    chan struct{} // capacity 1
}

func newCopyOffers(l *Leader) *CopyOffers {
	c := &CopyOffers{l: l}
	l.jobs.Add(jobs.Kind{Name: consolidate.JobKind, Due: c.due, MaxRetry: offerRetry, HasLastResort: true,
		Canceled: func(_ *fsm.View, id string) bool { _, err := c.find(id); return err != nil }})
	return c
}

// CopyOffers returns the service for workers that fill copies.
func (l *Leader) CopyOffers() *CopyOffers { return l.copyOffers }

func newCopyOffer(f *fsm.File, dead *liveness.Map) *copyOffer {
	id := rand.Text()
	o := &copyOffer{Key: id, Spec: []byte(id), Title: "merge of levels of " + f.Path[1:], file: f, wake: make(chan struct{}, 1)}
	if dead != nil {
		o.Title, o.above, o.dead = "compaction of "+f.Path[1:], dead.Above, dead.Encode()
	}
	return o
}

func (c *CopyOffers) due(*fsm.View, time.Time) (due []jobs.Job) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range c.offers {
		due = append(due, o.Job)
	}
	return due
}

func (c *CopyOffers) find(id string) (*copyOffer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := slices.IndexFunc(c.offers, func(o *copyOffer) bool { return o.Key == id })
	if at < 0 {
		return nil, errWithdrawn
	}
	return c.offers[at], nil
}

func (c *CopyOffers) add(o *copyOffer) {
	defer c.l.jobs.Replan(consolidate.JobKind)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.offers = append(c.offers, o)
}

func (c *CopyOffers) withdraw(o *copyOffer) {
	defer c.l.jobs.Replan(consolidate.JobKind)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.offers = slices.DeleteFunc(c.offers, func(other *copyOffer) bool { return other == o })
}

// delegate waits until a worker has filled a copy, and returns the epoch of its lease. It fails
// with errNoWorker if the leader has to do the work.
func (c *CopyOffers) delegate(ctx context.Context, o *copyOffer, progress *atomic.Int64) (epoch uint64, err error) {
	c.add(o)
	defer c.withdraw(o)
	for o.filled.Load() == 0 {
		if c.l.jobs.NeedsLastResort(consolidate.JobKind, o.Key) {
			return 0, errNoWorker
		}
		if s := c.l.jobs.Status(consolidate.JobKind, o.Key); s.Running && s.Done > 0 {
			progress.Store(s.Done)
		}
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-o.wake:
		case <-time.After(offerInterval):
		}
	}
	progress.Store(int64(o.file.Node.Size))
	return o.filled.Load(), nil
}

// awaitLease waits until no client has a live lease on a copy, and returns the copy. An interrupted
// attempt does not return its lease.
func (c *CopyOffers) awaitLease(ctx context.Context, file uint64) (*fsm.File, error) {
	for {
		f, err := c.l.fileOf(file)
		if err != nil || c.l.LeaseOver(file, f.Node) {
			return f, err
		}
		if err := retry.Sleep(ctx, offerInterval); err != nil {
			return nil, err
		}
	}
}

// GetCopy describes the work of an offer.
func (c *CopyOffers) GetCopy(ctx context.Context, in *metapb.GetCopyRequest) (*metapb.GetCopyReply, error) {
	o, err := c.find(in.Offer)
	if err != nil {
		return nil, Status(err)
	}
	if int(in.Skip) > len(o.dead) {
		return nil, Status(invalid("cannot skip %d of %d entries", in.Skip, len(o.dead)))
	}
	if _, err := c.awaitLease(ctx, o.file.ID); err != nil {
		return nil, Status(err)
	}
	rest := o.dead[in.Skip:]
	page := firstPage(rest)
	return &metapb.GetCopyReply{File: info(o.file), Base: o.file.Node.CopyBase, Above: o.above, Dead: page, More: len(page) < len(rest)}, nil
}

func firstPage(dead []*metapb.DeadBlocks) []*metapb.DeadBlocks {
	n := 0
	for size := 0; n < len(dead) && size < deadPageBytes; n++ {
		size += proto.Size(dead[n])
	}
	return dead[:n]
}

// OpenCopy grants a worker the lease on the copy of an offer, by the rules of Open.
func (c *CopyOffers) OpenCopy(ctx context.Context, in *metapb.OpenCopyRequest) (*metapb.OpenReply, error) {
	o, err := c.find(in.Offer)
	if err != nil {
		return nil, Status(err)
	}
	if in.Open.GetFile() != o.file.ID || isSuccessor(in.Open.GetClient().GetId()) {
		return nil, Status(invalid("the request does not match the merge"))
	}
	out, err := c.l.open(ctx, in.Open, func(*fsm.File) error { _, err := c.find(in.Offer); return err })
	c.mu.Lock()
	defer c.mu.Unlock()
	o.granted = max(o.granted, out.GetEpoch())
	return out, err
}

// ReportCopy completes an offer. EndCopy checks that the copy was closed cleanly in that epoch.
func (c *CopyOffers) ReportCopy(_ context.Context, in *metapb.ReportCopyRequest) (*metapb.ReportCopyReply, error) {
	o, err := c.find(in.Offer)
	if err != nil {
		return nil, Status(err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if in.Epoch == 0 || in.Epoch != o.granted {
		return nil, Status(fmt.Errorf("copy %d, epoch %d: %w", o.file.ID, in.Epoch, fsm.ErrNotHolder))
	}
	o.filled.Store(in.Epoch)
	retry.Wake(o.wake)
	return &metapb.ReportCopyReply{}, nil
}
