package blockstore

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/store"
)

// The leader commits a rebuilt replica before it tells the server, which refuses reads until then.
func TestARebuiltReplicaIsDroppedOnlyIfItsPromotionIsOverdue(t *testing.T) {
	const servers = 3
	overdue := 0
	for i := range servers { // reads prefer one of them
		synctest.Test(t, func(t *testing.T) {
			k := newCluster(servers, testSize, servers, 1)
			v := k.written(t, OpenOptions{})
			defer k.end(v)
			s := k.servers[i]
			read := func() (kept bool) {
				r := blocktest.Read(0, block.Size)
				if blocktest.Do(v, r); r.Err != nil {
					t.Fatal(r.Err)
				}
				synctest.Wait()
				return slices.Contains(k.insync(0), s.id)
			}
			k.meta.mu.Lock()
			k.meta.drop(k.meta.chunks[0], s.id)
			k.meta.mu.Unlock()
			v.refresh([]uint32{0})
			k.meta.rebuild(func() {})
			s.set(func() { k.meta.replica(s, 0).state = store.Syncing })
			if !read() {
				t.Errorf("server %d lost its replica right after the rebuild", s.id)
			}
			time.Sleep(promotionGrace)
			if !read() {
				overdue++
			}
		})
	}
	if overdue != 1 {
		t.Errorf("%d replicas were dropped for refusing reads, want the preferred one", overdue)
	}
}
