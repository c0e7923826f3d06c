package files

import (
	"context"
	"time"

	"pstorage/blockstore/block"
)

// spaceCheckInterval is how often a slow write checks whether it should stop waiting for space.
const spaceCheckInterval = 250 * time.Millisecond

// WaitsForSpace implements SpaceWaiter.
func (c *Client) WaitsForSpace(id ID) bool {
	v := c.volumeOf(id)
	return v != nil && v.WaitsForSpace()
}

// StopWaitingForSpace implements SpaceWaiter.
func (c *Client) StopWaitingForSpace(id ID) {
	if v := c.volumeOf(id); v != nil {
		v.aborts.Add(1)
	}
}

// volumeOf returns the volume of a file whose lease is held here, or nil.
func (c *Client) volumeOf(id ID) *volume {
	if n := c.inodeOf(id); n != nil {
		return n.leased.Load()
	}
	return nil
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
