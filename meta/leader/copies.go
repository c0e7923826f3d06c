package leader

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"

	"google.golang.org/grpc"

	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots/consolidate"
	"pstorage/meta/snapshots/liveness"
)

// FillCopy opens the unfinished copy of a snapshot as a client of the leader's own. It writes every
// block that the base, a snapshot's ID or empty, does not supply, and flushes and closes the file.
// It stores the offset that it has reached in progress.
type FillCopy func(ctx context.Context, meta metapb.MetaClient, as *metapb.Client, file *metapb.FileInfo, base []byte, progress *atomic.Int64) error

// copierName begins the names of the leader's clients that fill copies; the file's number follows.
// Unlike recovery's clients they do not give way, so recovery leaves their files alone.
const copierName = "flatten."

// copyMarginShare: a copy leaves an eighth of its size free.
const copyMarginShare = 8

var (
	errNoCopier       = errors.New("this metadata server is not configured to copy data")
	errSpaceNotKnown  = errors.New("waiting for chunk servers to report their free space")
	errCopyIsInternal = errors.New("it is an internal copy of a snapshot")
)

// FillCopy implements consolidate.Leader. The leader moves the data only if no front end can.
func (l consolidator) FillCopy(ctx context.Context, file uint64, dead *liveness.Map, progress *atomic.Int64) (epoch uint64, err error) {
	f, err := l.copyOffers.awaitLease(ctx, file)
	if err != nil {
		return 0, err
	}
	o := newCopyOffer(f, dead)
	if epoch, err = l.copyOffers.delegate(ctx, o, progress); !errors.Is(err, errNoWorker) {
		return epoch, err
	}
	defer l.jobs.ListLocal(consolidate.JobKind, o.Job, func() (int64, int64) { return progress.Load(), int64(f.Node.Size) })()
	return l.fillHere(ctx, file, dead, progress)
}

// fillHere is FillCopy with a client of the leader's own.
func (l consolidator) fillHere(ctx context.Context, file uint64, dead *liveness.Map, progress *atomic.Int64) (epoch uint64, err error) {
	f, err := l.copyOffers.awaitLease(ctx, file)
	if err != nil {
		return 0, err
	}
	as := &metapb.Client{Id: binary.BigEndian.AppendUint64([]byte(copierName), file), Incarnation: f.Node.Epoch + 1, Host: successorName}
	meta := &copier{successor: newSuccessor(l.Leader, f)}
	if dead == nil {
		err = l.consensus.FillCopy()(ctx, meta, as, info(f), f.Node.CopyBase, progress)
	} else {
		err = l.consensus.Compactor().Fill(ctx, meta, as, info(f), f.Node.CopyBase, dead, progress)
	}
	return meta.epoch, err
}

// CheckCopySpace implements consolidate.Leader. A copy certainly fits if it leaves a margin for
// users. The bound of a merge counts whole chunks, so an urgent one is tried even without that.
func (l consolidator) CheckCopySpace(v *fsm.View, c *fsm.Copy) error {
	if l.consensus.FillCopy() == nil {
		return errNoCopier
	}
	set := config.Parse(v.Config())
	f, err := v.File(c.Volume)
	if err != nil || !l.monitor.Space.AllReported(v, set) && l.awaitsServersIn(v) {
		return errSpaceNotKnown
	}
	space := l.monitor.Space.Of(v, set)(f)
	switch {
	case space.Capacity == 0:
		return errSpaceNotKnown
	case space.Available >= c.Bytes+c.Bytes/copyMarginShare, c.Urgent() && !l.monitor.Space.IsLow(space):
		return nil
	}
	return consolidate.ErrNoSpace
}

// copier connects the client that fills a copy to the leader in the same process.
type copier struct {
	*successor
	epoch uint64 // of its lease
}

func (c *copier) Open(ctx context.Context, in *metapb.OpenRequest, _ ...grpc.CallOption) (*metapb.OpenReply, error) {
	out, err := c.l.open(ctx, in, func(*fsm.File) error { return nil })
	c.epoch = out.GetEpoch()
	return out, err
}

// notCopying keeps users' clients from opening an unfinished copy by its number.
func notCopying(f *fsm.File) error {
	if f.Node.Copying {
		return fmt.Errorf("file %d: %w: %w", f.ID, errCopyIsInternal, fsm.ErrNotFound)
	}
	return nil
}

// reclaim has layers and levels merged after a change that may have made some unneeded.
func (l *Leader) reclaim() {
	l.merge.Kick()
	l.consolidate.Kick()
}
