package blockstore

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

func TestAReadCombinesTheIntactBlocksOfSeveralReplicas(t *testing.T) {
	for name, c := range map[string]struct {
		bad  [3][]uint32 // blocks by server; none: the server is down
		want error
	}{
		"each block is intact somewhere": {[3][]uint32{{0, 1, 6}, {1, 2, 6}, {0, 2}}, nil},
		"one replica is down":            {[3][]uint32{{3}, {4}, nil}, nil},
		"one block is bad everywhere":    {[3][]uint32{{0, 5}, {1, 5}, {5}}, block.ErrCorrupt},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newCluster(3, testSize, 3, 1)
				v, data := k.open(t, OpenOptions{}), blocktest.Bytes(1, 7*block.Size)
				blocktest.Do(v, blocktest.Write(0, data))
				layer, err := k.meta.take("snapshot")
				if err != nil {
					t.Fatal(err)
				}
				s := k.openSnapshot(t, layer)
				defer k.endAll(v, s)
				for i, server := range k.servers {
					if c.bad[i] == nil {
						server.kill(false)
						continue
					}
					server.set(func() {
						r := server.replica(0)
						r.corrupt, r.reported = map[uint32]bool{}, true
						for _, no := range c.bad[i] {
							r.corrupt[no] = true
						}
					})
				}
				for _, device := range []block.Device{v, s} {
					for _, margin := range []int64{0, 512} {
						r := blocktest.Read(margin, int64(len(data))-2*margin)
						blocktest.Do(device, r)
						if !errors.Is(r.Err, c.want) || r.Err == nil && !bytes.Equal(r.Data, data[margin:][:r.Length]) {
							t.Errorf("%T at offset %d: wrong data, or error %v", device, margin, r.Err)
						}
					}
				}
				if n := v.metrics.errors.Load(); n > 2 || c.want == nil && n != 0 {
					t.Errorf("%d failed requests are counted", n)
				}
			})
		})
	}
}
