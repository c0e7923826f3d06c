package leader_test

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

func allocate(t *testing.T, c *metatest.Cluster, v *metatest.Volume, index uint32) *metapb.AllocateReply {
	r, err := c.Leader().Allocate(t.Context(), &metapb.AllocateRequest{Client: v.ID, File: v.File, Epoch: v.Epoch, Indices: []uint32{index}})
	if err != nil {
		t.Error(err)
	}
	return r
}

func TestConcurrentAllocationsCreateEachChunkOnce(t *testing.T) {
	play(t, 5, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		var mu sync.Mutex
		prepared, hold := map[uint32]int{}, make(chan struct{})
		for _, server := range s {
			server.Hook(func(m *metapb.Command) error {
				for _, p := range m.GetPrepare().GetChunks() {
					<-hold
					mu.Lock()
					prepared[p.Index]++
					mu.Unlock()
				}
				return nil
			})
		}
		var calls sync.WaitGroup
		replies := make([]*metapb.AllocateReply, 6)
		for i := range replies {
			calls.Go(func() { replies[i] = allocate(t, c, v, uint32(i/2)) })
		}
		synctest.Wait()
		close(hold)
		calls.Wait()
		for i, r := range replies {
			if len(r.GetServers()) != 3 || prepared[uint32(i/2)] != 3 || !slices.Equal(r.Chunks[0].Insync, replies[i^1].Chunks[0].Insync) {
				t.Errorf("%d replicas were created for %v", prepared[uint32(i/2)], r)
			}
		}
	})
}

func TestOnlyAwaitedChunksArePreparedForAWrite(t *testing.T) {
	for awaited, want := range map[uint32][]uint32{0: nil, 1: {2}, 9: {2, 3, 4}} {
		play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
			v := c.Client('a', 1).Open("/f")
			var got []uint32
			s[0].Hook(func(m *metapb.Command) error {
				for _, p := range m.GetPrepare().GetChunks() {
					if p.ForWrite {
						got = append(got, p.Index)
					}
				}
				return nil
			})
			in := &metapb.AllocateRequest{Client: v.ID, File: v.File, Epoch: v.Epoch, Indices: []uint32{3, 4, 2}, Awaited: awaited}
			if _, err := c.Leader().Allocate(t.Context(), in); err != nil || !slices.Equal(got, want) {
				t.Errorf("%d awaited: chunks %v are for a write, %v", awaited, got, err)
			}
		})
	}
}
