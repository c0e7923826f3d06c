package sim

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/cs/disk/disktest"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// packedAfterRebuild has a replica that is in the activity log, although no holder has written it.
func packedAfterRebuild(s packStage) {
	s.stalled.histories.Store(true) // so that the rebuilt replica stays in the activity log
	s.replaceFirstReplica()
	s.encode("3+2")
	time.Sleep(time.Minute)
	s.awaitPacked()
}

// recoveredBeforeSnapshot recovers metadata that lacks the only layer with the newest data.
func recoveredBeforeSnapshot(s packStage) {
	time.Sleep(voting)
	left := s.mds[0]
	left.stop()
	time.Sleep(inactive)
	s.snapshot()
	s.write(0, 1)
	s.pack()
	s.look()
	for _, m := range s.mds {
		m.stop()
	}
	s.recoverMeta(rand.New(rand.NewPCG(1, 1)), left)
	s.losses.restored()
	s.liveSnapshots()[0].deleted.Store(true) // its record is lost
	s.use(func(a *actor) { a.reads(0, 0, 1)() })
}

// lostUnderTwo loses a pack when one replica has been unpacked, and the others still use it.
func lostUnderTwo(st *stage) {
	s := packStage{stage: st}
	client, meta, stop := s.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient { return m })
	defer stop()
	f, p := s.createPacked(client, meta)
	await := s.before(s.isSecondUnpack, func() {
		for _, number := range []int{0, 3, 4} {
			s.rotShard(p, number)
		}
	})
	s.encode(packpb.None)
	await()
	time.Sleep(3 * time.Minute)
	s.until("the chunk is unpacked", func() bool { return s.packUsers() == 0 })
	now, err := meta.Lookup(context.Background(), &metapb.LookupRequest{Path: f.Path})
	if s.need(err); now.LostBlocks > 0 || len(s.lostBlocks(client, f.Path)) > 0 {
		s.wrong("blocks are lost: %v", now)
	}
	_, err = meta.Remove(context.Background(), &metapb.RemoveRequest{Path: f.Path})
	s.need(err)
	s.onOrder.Store(nil)
}

// isSecondUnpack selects the orders to unpack after one replica has given up its pack.
func (s packStage) isSecondUnpack(_ *chunkServer, o *packpb.Order) bool {
	return o.GetUnpack() != nil && s.packUsers() < 3
}

// packUsers counts the servers whose replica of the first chunk has a pack.
func (s packStage) packUsers() (users int) {
	for _, c := range s.servers {
		if c.packsInUse()[fsm.ChunkKey{File: s.v.file}] != 0 {
			users++
		}
	}
	return users
}

// createPacked gives the stage a volume from createFilled, and waits until that is packed as 3+2.
func (s *packStage) createPacked(client *blockstore.Client, meta metapb.MetaClient) (f *metapb.FileInfo, p *packpb.Pack) {
	s.configure(packEverything)
	f = s.createFilled(client, meta, "/doomed")
	s.v = &volume{path: f.Path, file: f.Id}
	s.encode("3+2")
	s.until("the chunk is packed", func() bool { return s.packUsers() == 3 })
	s.view(func(v *fsm.View) { p = v.Packs().Of(fsm.ChunkKey{File: s.v.file})[0] })
	return f, p
}

// quietAfterHalfWritten leaves replicas that differ in the activity log, without a takeover. They
// have too little data to be packed, which would make them equal.
func quietAfterHalfWritten(st *stage) {
	s := packStage{st, st.volumes[0]}
	s.configure(map[string]string{"mds.wd.takeover_tout": "1h"})
	halfWritten(st)
	s.encode("3+2")
	time.Sleep(2 * time.Minute)
	s.configure(settings)
}

// damagedWhenSynced has three disks damage the shards of a new pack when they sync them.
func damagedWhenSynced(s packStage) {
	var first atomic.Pointer[packpb.Write]
	await := s.before(func(_ *chunkServer, o *packpb.Order) bool {
		return o.GetWrite() != nil && first.CompareAndSwap(nil, o.GetWrite())
	}, func() {
		p := first.Load().Pack.Pack
		for _, number := range []int{0, 3, 4} {
			s.rotWhenSynced(p, number, 0)
		}
	})
	s.encode("3+2")
	await()
	s.awaitPacked()
	s.use(func(a *actor) { a.reads(0, few...)() })
}

// rotWhenSynced damages a page of a new shard when its disk first syncs it.
func (s packStage) rotWhenSynced(p *packpb.Pack, number int, page int64) {
	rot := sync.OnceFunc(func() { go s.rotPage(p, number, page) }) // the disk is locked
	s.server(p.Shards[number].Server).disk.Fails(func(step disktest.Step) error {
		if k, _ := chunkOf(step.Name); step.Op == disktest.OpSync && k == fsm.ShardKey(p.Name(number)) {
			rot()
		}
		return nil
	})
}

// powerCutAfterShardRebuild leaves a block that only a rebuilt shard has.
func powerCutAfterShardRebuild(s packStage) {
	p := s.pack()
	s.rotShard(p, 0)
	s.use(func(a *actor) { a.reads(0, 0)() })
	s.until("the shard is rebuilt", func() bool { all, _ := s.packs(); return all[0].Shards[0].Copy > 0 })
	s.rotShard(p, 3)
	s.rotShard(p, 4)
	s.restart(true, s.servers...)
	s.use(func(a *actor) { a.reads(0, few...)() })
	s.encode(packpb.None)
	s.awaitUnpacked()
}

// damagedInDifferentPages needs the intact pages of a damaged shard to rebuild it.
func damagedInDifferentPages(st *stage) {
	s := packStage{stage: st}
	client, meta, stop := s.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient { return m })
	defer stop()
	f, p := s.createPacked(client, meta)
	s.rotPage(p, 0, 0)
	s.rotPage(p, 3, 1)
	s.rotPage(p, 4, 1)
	for range 2 {
		if lost := s.lostBlocks(client, f.Path); len(lost) > 0 {
			s.wrong("the blocks %v are lost", lost)
		}
		time.Sleep(inactive)
	}
	_, err := meta.Remove(context.Background(), &metapb.RemoveRequest{Path: f.Path})
	s.need(err)
}

// The grace period begins anew with each leader, so shards that waited for it would accumulate.
func TestShardsOfInterruptedJobsAreRemovedWithoutGracePeriod(t *testing.T) {
	playWithoutFindings(t, 1, withPacks(func(s packStage) {
		time.Sleep(voting)
		s.configure(map[string]string{"mds.wd.remove_grace": "1h"})
		await := s.before(func(_ *chunkServer, o *packpb.Order) bool { return o.GetWrite() != nil }, s.killLeader)
		s.encode("3+2")
		await()
		p := s.awaitPacked()
		s.until("the shards of the first attempt are removed", func() bool { return s.strayShards() == "" })

		await = s.before(func(_ *chunkServer, o *packpb.Order) bool { return o.GetRebuild() != nil }, s.killLeader)
		s.rotShard(p, 0)
		s.use(func(a *actor) { a.reads(0, few...)() })
		await()
		s.until("the copy of the first rebuild is removed", func() bool { return s.strayShards() == "" })
		s.configure(settings)
	}))
}
