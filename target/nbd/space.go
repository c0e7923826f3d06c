package nbd

import (
	"errors"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
)

// The Linux kernel turns every error of the server into EIO. A file system then aborts, and the
// page cache drops the data. So with Config.WaitForSpace, its requests wait until there is space.
// The kernel is recognized by its lack of structured replies, which QEMU and libnbd negotiate.

// spaceRetryInterval is the pause before the server repeats a request that has found no space.
const spaceRetryInterval = 2 * time.Second

// waitsForSpace reports whether the client must not receive ENOSPC from the device.
func (c *conn) waitsForSpace() bool { return c.server.waitForSpace && !c.structured }

// hidesNoSpace reports whether a completed request has to be repeated instead of answered.
func (c *conn) hidesNoSpace(r *request) bool {
	return r.Err != nil && c.waitsForSpace() && errors.Is(r.Err, block.ErrNoSpace)
}

// postpone has a request repeated. A client with an identity does that itself after RequestTime, so
// its request is forgotten. It then holds no memory, and cannot overtake the client's next copy.
// The caller holds c.mu.
func (c *conn) postpone(r *request, now int64) {
	if c.named {
		c.forget(r, now)
	} else {
		go c.repeat(r)
	}
}

// forget ends a request without a reply. The caller holds c.mu.
func (c *conn) forget(r *request, now int64) {
	r.space.release(1)
	c.recycle(r, now)
}

// repeat submits a request again after a pause, unless the connection is ending.
func (c *conn) repeat(r *request) {
	retry.Wait(c.ctx.Done(), spaceRetryInterval)
	switch {
	case c.ctx.Err() != nil, c.ending.Load(), c.link.peerClosed():
		c.mu.Lock()
		defer c.mu.Unlock()
		c.forget(r, c.server.now())
	case r.needsPieces():
		r.Err = c.inPieces(r)
		c.Complete([]*block.Request{&r.Request})
	default:
		r.Err, r.State = nil, nil
		c.device.Submit([]*block.Request{&r.Request})
	}
}
