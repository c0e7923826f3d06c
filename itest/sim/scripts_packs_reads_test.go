package sim

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// packedGuest has a volume from createPacked open.
type packedGuest struct {
	packStage
	dev     *blockstore.Volume
	pack    *packpb.Pack
	content []byte
	lookups *packLookups
}

// packLookups calls a hook when a client has learned where the shards of a pack are.
type packLookups struct {
	metapb.MetaClient
	hook atomic.Pointer[func()]
}

func (l *packLookups) GetPack(ctx context.Context, in *packpb.GetPackRequest, options ...grpc.CallOption) (*packpb.Located, error) {
	at, err := l.MetaClient.GetPack(ctx, in, options...)
	if hook := l.hook.Swap(nil); hook != nil {
		(*hook)()
	}
	return at, err
}

func withPackedGuest(script func(packedGuest)) func(*stage) {
	return func(st *stage) {
		g := packedGuest{stage: st, content: filled(), lookups: &packLookups{}}
		client, meta, stop := g.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient {
			g.lookups.MetaClient = m
			return g.lookups
		})
		defer stop()
		f, p := g.createPacked(client, meta)
		dev, err := client.Open(context.Background(), f.Path, blockstore.OpenOptions{})
		g.need(err)
		g.dev, g.pack = dev, p
		script(g)
		g.setSlowness(0)
		g.need(dev.Close())
		_, err = meta.Remove(context.Background(), &metapb.RemoveRequest{Path: f.Path})
		g.need(err)
	}
}

func (g packedGuest) setSlowness(limit time.Duration) {
	for _, c := range g.servers {
		c.slow.set(limit)
	}
}

// read checks the start of the volume, which is in the first shard, and returns the latency.
func (g packedGuest) read(length int) time.Duration {
	r, began := blocktest.Read(0, int64(length)), time.Now()
	if blocktest.Do(g.dev, r); r.Err != nil || !bytes.Equal(r.Data, g.content[:length]) {
		g.wrong("the first %d bytes are wrong: %v", length, r.Err)
	}
	return time.Since(began)
}

// decodes reports whether a read uses a parity shard.
func (g packedGuest) decodes(length int) bool {
	var used atomic.Bool
	for parity := int(g.pack.Identity.Data); parity < len(g.pack.Shards); parity++ {
		c := g.server(g.pack.Shards[parity].Server)
		c.disk.Fails(func(step disktest.Step) error {
			if k, _ := chunkOf(step.Name); k == fsm.ShardKey(g.pack.Name(parity)) {
				used.Store(true)
			}
			return nil
		})
		defer c.disk.Fails(nil)
	}
	g.read(length)
	return used.Load()
}

// readBesideSlowDisk slows down the disk of the first shard for a while.
func (g packedGuest) readBesideSlowDisk(length int) (median time.Duration) {
	const slowness = 500 * time.Millisecond // below all timeouts
	slow := g.server(g.pack.Shards[0].Server)
	slow.slow.set(slowness)
	var latencies []time.Duration
	for range 200 {
		latencies = append(latencies, g.read(length))
		time.Sleep(100 * time.Millisecond)
	}
	slices.Sort(latencies)
	if latencies[160] > slowness/5 {
		g.wrong("a fifth of the reads take %v or more", latencies[160])
	}
	g.until("a read is decoded", func() bool { return g.decodes(length) })
	slow.slow.set(0)
	g.until("the first shard is read again", func() bool {
		time.Sleep(100 * time.Millisecond)
		return !g.decodes(length)
	})
	return latencies[100]
}

// The holder decodes small reads itself, and leaves large ones to a chunk server.
func TestReadsAvoidTheShardOnASlowDiskUntilItRecovers(t *testing.T) {
	for _, seed := range seeds(t, 1) {
		for _, length := range []int{block.Size, 256 << 10} {
			playWithoutFindings(t, seed, withPackedGuest(func(g packedGuest) {
				t.Logf("median latency of %d bytes, in virtual time: %v", length, g.readBesideSlowDisk(length))
			}))
		}
	}
}

// A migrating guest pauses until its volume is closed.
func TestClosingAVolumeDoesNotWaitForTheIndexOfAPack(t *testing.T) {
	playWithoutFindings(t, 1, withPackedGuest(func(g packedGuest) {
		hanging, served := make(chan struct{}), make(chan struct{})
		g.lookups.hook.Store(new(func() {
			<-served
			g.setSlowness(15 * time.Second)
			close(hanging)
		}))
		g.read(block.Size)
		close(served)
		g.until("the pack is located", func() bool { return isClosed(hanging) })
		time.Sleep(200 * time.Millisecond) // longer than any delay of the network
		g.setSlowness(0)                   // the read of the index still hangs
		began := time.Now()
		if g.need(g.dev.Close()); time.Since(began) > time.Second {
			g.wrong("closing took %v of virtual time", time.Since(began))
		}
	}))
}

func TestAShardWithUnreadableSectorsIsRebuilt(t *testing.T) {
	playWithoutFindings(t, 1, withPackedGuest(func(g packedGuest) {
		g.server(g.pack.Shards[0].Server).disk.Fails(func(step disktest.Step) error {
			if k, _ := chunkOf(step.Name); k == fsm.ShardKey(g.pack.Name(0)) && step.Op == disktest.OpRead {
				return disk.ErrIO
			}
			return nil
		})
		g.until("the shard has a new copy", func() (yes bool) {
			g.read(block.Size)
			g.view(func(v *fsm.View) { yes = v.Packs().Get(g.pack.Identity.Id).Shards[0].Copy > 0 })
			return yes
		})
		g.read(chunkSize)
	}))
}
