package recovery_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

func largeVolume(t *testing.T, c *scene, count int) []fsm.ChunkKey {
	_, err := c.Leader().Create(t.Context(), &metapb.CreateRequest{Path: "/large", Size: 1 << 30,
		Attributes: &metapb.Attributes{ChunkSize: 1 << 20, ReplicasNorm: 3, ReplicasMin: 2}})
	if err != nil {
		t.Fatal(err)
	}
	v := c.Client('b', 1).Open("/large")
	v.Reconcile()
	v.Allocate(count)
	return metatest.Keys(v.File, count)
}

func TestAnAwaitedChunkIsVerifiedAndRebuiltBeforeAllOthers(t *testing.T) {
	for _, count := range []int{60, 600} {
		play(t, func(t *testing.T, c *scene) {
			keys := largeVolume(t, c, count)
			file := keys[0].File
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
					if m.GetMend() != nil {
						return errors.New("input/output error")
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
			before := c.Chunk(file, queued).Version
			if _, err := c.Leader().GetChunks(t.Context(), &metapb.GetChunksRequest{File: file, Awaited: []uint32{queued}}); err != nil {
				t.Fatal(err)
			}
			c.Within(2*time.Second, "the chunk is whole", func() bool {
				k := c.Chunk(file, queued)
				return k.Version > before && len(k.Insync) == 3
			})
			before = c.Chunk(file, queued).Version
			for _, s := range c.s[:2] {
				s.Report(&metapb.BadReplicas{File: file, Indices: []uint32{queued}, What: "checksum", Corrupt: true})
			}
			c.Within(3*time.Second, "its corrupt replicas are replaced", func() bool {
				k := c.Chunk(file, queued)
				return k.Version > before+1 && len(k.Insync) >= 2
			})
			resume()
			time.Sleep(time.Second) // the servers must be up while they clear the rest
		})
	}
}

func TestQueuedChunksAreJudgedAgainAfterARestart(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		keys := largeVolume(t, c, 200)
		stall := make(chan struct{})
		resume := sync.OnceFunc(func() { close(stall) })
		defer resume()
		var allowed, begun atomic.Int64
		restarted := c.s[0]
		for _, s := range c.s {
			s.Crash(sessions.CauseProcessDied, keys...)
			s.Hook(func(m *metapb.Command) error {
				if s == restarted {
					allowed.Add(int64(len(m.GetAllowFlush().GetIntact())))
				} else if m.GetClearUnverified() != nil {
					begun.Add(1)
					<-stall
				}
				return nil
			})
		}
		for _, s := range c.s {
			s.Start()
		}
		time.Sleep(2 * time.Second)
		queued := -begun.Load()
		for _, k := range keys {
			if chunk := c.Chunk(k.File, k.Index); chunk.Version == 1 && chunk.Member(restarted.ID) {
				queued++
			}
		}
		restarted.Stop()
		allowed.Store(0)
		restarted.Start()
		time.Sleep(3 * time.Second)
		if queued <= 0 || allowed.Load() < queued {
			t.Errorf("flushes may pass %d of at least %d queued replicas", allowed.Load(), queued)
		}
		resume()
		time.Sleep(time.Second) // the servers must be up while they clear the rest
	})
}
