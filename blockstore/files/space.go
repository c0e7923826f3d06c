package files

import (
	"context"
	"syscall"
	"time"

	"pstorage/blockstore/block"
)

// spaceCheckInterval is how often a slow write checks whether it should stop waiting for space.
const spaceCheckInterval = 250 * time.Millisecond

// growRetryInterval is the pause between attempts to move a small file to chunks in a full cluster.
// Each attempt costs several entries of the metadata log.
const growRetryInterval = time.Second

// WaitsForSpace implements SpaceWaiter.
func (c *Client) WaitsForSpace(id ID) bool {
	n := c.inodeOf(id)
	if n == nil {
		return false
	}
	v := n.leased.Load()
	return n.growing.Load() || v != nil && v.WaitsForSpace()
}

// StopWaitingForSpace implements SpaceWaiter.
func (c *Client) StopWaitingForSpace(id ID) {
	if n := c.inodeOf(id); n != nil {
		n.aborts.Add(1)
	}
}

// growWhenSpace is grow that waits for space as a write does. The content stays in the metadata
// between the attempts. mu is held exclusively.
func (n *inode) growWhenSpace(ctx context.Context) error {
	defer n.growing.Store(false)
	began, aborts := time.Now(), n.aborts.Load()
	for {
		err := n.grow(ctx)
		left := n.c.cfg.RoomWait - time.Since(began)
		if Errno(err) != syscall.ENOSPC || n.small == nil || left <= 0 {
			return err
		}
		n.growing.Store(true)
		select {
		case <-time.After(min(left, growRetryInterval)):
		case <-ctx.Done():
		case <-n.c.alive.Done():
		}
		if ended(ctx) || ended(n.c.alive) || n.aborts.Load() != aborts {
			return err
		}
	}
}

// awaitWrites waits for writes to complete. Those that wait for space fail with ENOSPC once ctx has
// ended, or StopWaitingForSpace was called.
func (v *volume) awaitWrites(ctx context.Context, w *waiter, batch []*block.Request) {
	aborts := v.aborts.Load()
	check := time.NewTimer(spaceCheckInterval)
	defer check.Stop()
	for left := len(batch); left > 0; {
		select {
		case <-w.done:
			left--
		case <-check.C:
			if ended(ctx) || v.aborts.Load() != aborts {
				v.StopWaitingForSpace(batch)
			}
			check.Reset(spaceCheckInterval)
		}
	}
}

// ended asks through Done, which makes a mount watch the calling process.
func ended(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return true
	default:
		return false
	}
}

var _ SpaceWaiter = (*Client)(nil)
