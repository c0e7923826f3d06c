package cs

import (
	"sync"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

// maxSavedCollisions is after how many blocks of a chunk a resync or reconciliation saves no more.
const maxSavedCollisions = 128

// collisionQuota limits the blocks that are saved before atomic writes. It allows none once the
// cluster has compared its replicas.
type collisionQuota struct {
	mu   sync.Mutex
	used map[chunk.ID]int // nil: nothing is saved
}

func (q *collisionQuota) enable(on bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !on {
		q.used = nil
	} else if q.used == nil {
		q.used = map[chunk.ID]int{}
	}
}

func (q *collisionQuota) allows(id chunk.ID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.used != nil && q.used[id] < maxSavedCollisions
}

func (q *collisionQuota) use(id chunk.ID, blocks int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.used != nil && blocks > 0 {
		q.used[id] += blocks
	}
}

// saveCollisions precedes each atomic write. Reconciliation uses those to copy from an arbitrary
// replica, which an old version may have left stale (R22keep). A failure does not stop the write,
// because the volume would be unusable.
func (s *Server) saveCollisions(id chunk.ID, a storeapi.Access, off uint32, codes []uint32, data []byte) {
	if !s.collisions.allows(id) {
		return
	}
	saved, err := s.engine.SaveCollisions(id, storeapi.Access{Version: a.Version, Layer: a.Layer, Peer: true}, off, codes, data)
	s.collisions.use(id, saved)
	if err != nil {
		s.log.Warn("cannot save the blocks that an atomic write replaces", "chunk", id, "error", err)
	}
}
