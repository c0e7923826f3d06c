package sessions

import (
	"context"
	"sync"
)

// pendingReplicas counts, by chunk server, the requests for new replicas that the leader has not
// yet made members of their chunks, nor given up. The server's next session waits for that
// (Registry.admit): otherwise the leader would tell the server to remove a replica as unknown, and
// then make it a member.
type pendingReplicas struct {
	mu    sync.Mutex
	count map[uint32]int
	none  map[uint32]chan struct{} // closed when the count is 0 again
}

func newPendingReplicas() *pendingReplicas {
	return &pendingReplicas{count: map[uint32]int{}, none: map[uint32]chan struct{}{}}
}

func (p *pendingReplicas) begin(server uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.count[server]++; p.count[server] == 1 {
		p.none[server] = make(chan struct{})
	}
}

func (p *pendingReplicas) end(server uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.count[server]--; p.count[server] == 0 {
		close(p.none[server])
		delete(p.none, server)
		delete(p.count, server)
	}
}

// wait returns when the requests that the server had before the call are decided.
func (p *pendingReplicas) wait(ctx context.Context, server uint32) error {
	p.mu.Lock()
	none := p.none[server]
	p.mu.Unlock()
	if none == nil {
		return nil
	}
	select {
	case <-none:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
