package snapshots

import (
	"context"
	"errors"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

// maxPause is how long WhilePaused lets its caller delay a volume's writes.
const maxPause = 2 * time.Second

var errNotPaused = errors.New("its client did not pause writes in time")

// WhilePaused calls do while the holder of a file has no write in flight and has reconciled all
// failed ones. To the holder, this is a snapshot that is not taken. do must end with its context.
func (e *Engine) WhilePaused(ctx context.Context, f *fsm.File, do func(context.Context) error) error {
	file := &fsmpb.TakeSnapshot{File: f.ID, Epoch: f.Node.Epoch, Client: f.Node.Holder.GetId(), Snapshot: &fsmpb.Snapshot{Id: []byte(nonce())}}
	paused := func() error {
		ctx, cancel := context.WithTimeout(ctx, maxPause)
		defer cancel()
		return do(ctx)
	}
	r, err := e.begin(&request{command: &fsmpb.TakeSnapshots{Files: []*fsmpb.TakeSnapshot{file}}, paths: []string{f.Path}, late: true, paused: paused})
	if err != nil {
		return err
	}
	if <-r.decided; errors.Is(r.err, ErrGivenUp) {
		return errNotPaused
	}
	return r.err
}
