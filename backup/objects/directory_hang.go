package objects

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"pstorage/internal/stall"
)

// calls has the operations on directories that are running in this process, as *call.
var calls sync.Map

type call struct {
	ctx  context.Context
	root string
}

var errHung = fmt.Errorf("%w: an earlier request has not returned. Check the file server and the mount", ErrUnavailable)

// call runs an operation on the file system. It refuses while one of stalled work hangs in this
// directory, because each further one would keep a thread and its buffers until the mount recovers.
func (d *directory) call(ctx context.Context, operation func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	for running := range calls.Range {
		if c := running.(*call); c.root == d.root && errors.Is(context.Cause(c.ctx), stall.Err) {
			return errHung
		}
	}
	c := &call{ctx, d.root}
	calls.Store(c, nil)
	defer calls.Delete(c)
	defer stall.Progress(ctx)
	return d.inRoot(operation)
}
