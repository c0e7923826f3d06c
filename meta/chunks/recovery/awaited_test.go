package recovery_test

import (
	"sync"
	"testing"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

func TestAnAwaitedChunkIsVerifiedAndRebuiltBeforeAllOthers(t *testing.T) {
	for _, count := range []int{60, 600} {
		play(t, func(t *testing.T, c *scene) {
			_, err := c.Leader().Create(t.Context(), &metapb.CreateRequest{Path: "/large", Size: 1 << 30,
				Attributes: &metapb.Attributes{ChunkSize: 1 << 20, ReplicasNorm: 3, ReplicasMin: 2}})
			if err != nil {
				t.Fatal(err)
			}
			v := c.Client('b', 1).Open("/large")
			v.Reconcile()
			v.Allocate(count)
			keys := metatest.Keys(v.File, count)
			var begun sync.Map
			stall := make(chan struct{})
			resume := sync.OnceFunc(func() { close(stall) })
			defer resume()
			for _, s := range c.s {
				s.Crash(sessions.CauseProcessDied, keys...)
				s.Hook(func(m *metapb.Command) error {
					if order := m.GetClearUnverified(); order != nil && !order.Awaited {
						begun.Store(order.Chunk.Index, true)
						<-stall
					}
					return nil
				})
			}
			for _, s := range c.s {
				s.Start()
			}
			time.Sleep(2 * time.Second)
			var queued uint32
			for _, k := range keys {
				if _, is := begun.Load(k.Index); !is {
					queued = k.Index
				}
			}
			before := c.Chunk(v.File, queued).Version
			if _, err := c.Leader().GetChunks(t.Context(), &metapb.GetChunksRequest{File: v.File, Awaited: []uint32{queued}}); err != nil {
				t.Fatal(err)
			}
			c.Within(2*time.Second, "the chunk is whole", func() bool {
				k := c.Chunk(v.File, queued)
				return k.Version > before && len(k.Insync) == 3
			})
			resume()
			time.Sleep(time.Second) // the servers must be up while they clear the rest
		})
	}
}
