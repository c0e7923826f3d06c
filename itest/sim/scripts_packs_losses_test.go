package sim

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// packedAfterRebuild has a replica that is in the activity log, although no holder has written it.
func packedAfterRebuild(s packStage) {
	gone := s.members(s.v, 0)[0]
	s.kill(gone, false)
	s.until("the replica is rebuilt", func() bool { return !s.isMember(s.v, 0, gone) && len(s.members(s.v, 0)) == 3 })
	s.need(gone.back())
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

// The grace period begins anew with each leader, so shards that waited for it would accumulate.
func TestShardsOfInterruptedJobsAreRemovedWithoutGracePeriod(t *testing.T) {
	playWithoutFindings(t, 1, withPacks(func(s packStage) {
		killLeader := (&lineage{stage: s.stage}).killLeader
		time.Sleep(voting)
		s.configure(map[string]string{"mds.wd.remove_grace": "1h"})
		await := s.before(func(_ *chunkServer, o *packpb.Order) bool { return o.GetWrite() != nil }, killLeader)
		s.encode("3+2")
		await()
		p := s.awaitPacked()
		s.until("the shards of the first attempt are removed", func() bool { return s.strayShards() == "" })

		await = s.before(func(_ *chunkServer, o *packpb.Order) bool { return o.GetRebuild() != nil }, killLeader)
		s.rotShard(p, 0)
		s.use(func(a *actor) { a.reads(0, few...)() })
		await()
		s.until("the copy of the first rebuild is removed", func() bool { return s.strayShards() == "" })
		s.configure(settings)
	}))
}
