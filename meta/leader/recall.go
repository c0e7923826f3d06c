package leader

import (
	"context"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

const (
	// recallTimeout is how long a client that needs a file for itself waits for the holder to close
	// it. A front end keeps a volume open for some seconds after its last user has left.
	recallTimeout = 3 * time.Second
	recallLook    = 10 * time.Millisecond
)

// Recall is recall for a client, which looks up afterwards whether the file is still held.
func (l *Leader) Recall(ctx context.Context, in *metapb.RecallRequest) (*metapb.RecallReply, error) {
	f, err := l.fileOf(in.Id)
	if err != nil {
		return nil, Status(err)
	}
	l.recall(ctx, f)
	return &metapb.RecallReply{}, nil
}

// recall asks the holder of a file to close it if it has no users, and waits for that up to
// recallTimeout. It tells whether the holder has changed.
func (l *Leader) recall(ctx context.Context, f *fsm.File) bool {
	h := f.Node.Holder
	if l.LeaseOver(f.ID, f.Node) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, recallTimeout)
	defer cancel()
	defer l.snapshots.Release(h.Id, f.ID)()
	for retry.Wait(ctx.Done(), recallLook) {
		var now *fsm.File
		if err := l.View(func(v *fsm.View) (err error) { now, err = v.File(f.ID); return err }); err != nil ||
			now.Node.Holder == nil || now.Node.Epoch != f.Node.Epoch {
			return true
		}
	}
	return false
}
