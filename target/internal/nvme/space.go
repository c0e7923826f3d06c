package nvme

import (
	"errors"
	"time"

	"pstorage/blockstore/block"
)

// Linux fails a write that ends with Capacity Exceeded, and a file system then aborts. It resets a
// controller that keeps a command for 30 s. Only a path error makes it retry without a limit, so
// with Config.WaitForSpace that is the answer to a write that has found no space.

// spaceRetryInterval is the least time that such a write takes. Hosts retry at once, and only five
// times if they have disabled multipath.
const spaceRetryInterval = 5 * time.Second

// waitsForSpace reports whether the host has to retry a command that finds no space. A fused pair
// could fail its comparison when it is repeated, and a flush must report lost writes.
func (q *queue) waitsForSpace(c *command) bool {
	return q.srv.cfg.WaitForSpace && c.partner == nil && !errors.Is(c.req.Err, block.ErrLostWrites)
}
