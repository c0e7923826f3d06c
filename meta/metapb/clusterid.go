package metapb

import (
	"context"

	"google.golang.org/grpc/status"

	"pstorage/internal/chanmutex"
)

// ClusterIDCache remembers a cluster's ID. Concurrent callers share one request: a takeover opens
// hundreds of volumes at once, and as many status requests would stall the leader.
type ClusterIDCache struct {
	mu chanmutex.Mutex
	id [16]byte
}

// Get returns the ID, which is zero if the metadata servers report none.
func (c *ClusterIDCache) Get(ctx context.Context, meta MetaClient) (id [16]byte, _ error) {
	if err := c.mu.LockContext(ctx); err != nil {
		return id, status.FromContextError(err).Err()
	}
	defer c.mu.Unlock()
	if c.id == [16]byte{} {
		reply, err := meta.Status(ctx, &StatusRequest{})
		if err != nil {
			return id, err
		}
		copy(c.id[:], reply.ClusterId)
	}
	return c.id, nil
}
