package sim

import (
	"context"
	"slices"
	"testing"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// writtenAfterEncoding writes before the first order that follows the writing of the shards.
func writtenAfterEncoding(s packStage) {
	await := s.before(func(c *chunkServer, o *packpb.Order) bool {
		return isAdopt(c, o) || o.GetSeal() != nil && s.hasOrdered("write")
	}, func() { s.write(1) })
	s.encode("3+2")
	await()
	s.awaitPacked()
}

func repacked(s packStage) { s.overwriteUntilRepacked(s.pack()) }

func (s packStage) overwriteUntilRepacked(old *packpb.Pack) {
	s.write(0, 1)
	s.until("the chunk is packed again", func() bool { return s.awaitPacked().Identity.Id != old.Identity.Id })
}

// adoptedUnderOldLeader cuts the leader off from its followers when it orders an adoption.
func adoptedUnderOldLeader(s packStage) {
	time.Sleep(voting)
	leader := s.leaderName()
	await := s.before(isAdopt, func() { s.part(leader, s.metaNames(), true) })
	s.encode("3+2")
	await()
	time.Sleep(inactive)
	s.part(leader, s.metaNames(), false)
	s.checkPacks()
}

// adoptedLate delays the orders to adopt a pack until the leader has given up, and released it.
func adoptedLate(s packStage) {
	await := s.before(isAdopt, func() {
		s.until("the pack is released", func() bool { all, _ := s.packs(); return len(all) == 0 })
	})
	s.encode("3+2")
	await()
	time.Sleep(time.Second)
	s.checkPacks()
}

// halfWrittenAfterComparison has a write reach only the replica that is about to leave the activity
// log. The chunk has too little data to be packed, which would make the replicas equal.
func halfWrittenAfterComparison(st *stage) {
	s := packStage{st, st.volumes[0]}
	s.configure(map[string]string{"mds.wd.takeover_tout": "1h"})
	s.prepared(s.v, 0)
	old := s.members(s.v, 0)
	s.stalled.histories.Store(true) // so that the rebuilt replica stays in the activity log
	s.replaceFirstReplica()
	await := s.before(func(_ *chunkServer, o *packpb.Order) bool { return o.GetClean() != nil }, func() {
		a := s.open(s.v, nil)
		s.hold(a, old[1:]...)
		a.starts(a.each(few)...)
		time.Sleep(time.Second)
		a.dies(true)
	})
	s.encode("3+2")
	time.Sleep(stepTimeout / 2)
	await()
	time.Sleep(time.Second)
	s.configure(settings)
	s.onOrder.Store(nil)
}

// viewedDuringWrite has the holder ask a replica for its own blocks while a write is in flight. The
// write waits for the rest of its block from the pack, so the question overtakes it.
func viewedDuringWrite(s packStage) {
	s.pack()
	members, a := s.members(s.v, 0), s.open(s.v, nil)
	s.hold(a, members...)
	a.starts(func() { a.put(97*blockSectors+1, 1, false) })
	a.starts(a.reads(0, 0))
	s.letGo(a, members...)
	time.Sleep(time.Second)
	a.does(a.reads(0, few...))
}

// mostShardsAway reads while three of five servers are down, two replicas being left.
func mostShardsAway(s packStage) {
	s.configure(map[string]string{"mds.wd.offline_tout": "1h"})
	s.write(hot...)
	s.pack()
	left := s.members(s.v, 0)[:2]
	away := slices.DeleteFunc(slices.Clone(s.servers), func(c *chunkServer) bool { return slices.Contains(left, c) })
	for _, c := range away {
		s.kill(c, false)
	}
	time.Sleep(inactive)
	a := s.open(s.v, nil)
	a.starts(a.reads(0, hot...))
	time.Sleep(inactive)
	for _, c := range away {
		s.need(c.back())
	}
	a.closes()
	s.configure(settings)
}

// The new, empty shards make the replicas on their servers look small enough to be worth moving.
func TestRebalancingDoesNotInterruptPacking(t *testing.T) {
	playWithoutFindings(t, 1, func(st *stage) {
		s := packStage{stage: st}
		client, meta, stop := s.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient { return m })
		defer stop()
		f := s.createFilled(client, meta, "/only")
		s.v = &volume{path: f.Path, file: f.Id}
		version := func() uint64 { return s.records()[fsm.ChunkKey{File: f.Id}].Version }
		await := s.before(func(_ *chunkServer, o *packpb.Order) bool { return o.GetWrite() != nil }, func() {
			sealed := version()
			s.configure(map[string]string{"mds.wd.rebalance": "1"})
			time.Sleep(20 * time.Second) // less than the leader waits for the order
			if version() != sealed {
				s.wrong("a replica was moved")
			}
		})
		s.encode("3+2")
		await()
		s.until("the chunk is packed", func() bool { return s.packUsers() == 3 })
		_, err := meta.Remove(context.Background(), &metapb.RemoveRequest{Path: f.Path})
		s.need(err)
		s.onOrder.Store(nil)
	})
}

// The first survey of a large volume is as slow, because it measures every chunk.
func TestOneSlowSurveyDoesNotPostponeConversions(t *testing.T) {
	playWithoutFindings(t, 1, withPacks(func(s packStage) {
		await := s.before(func(_ *chunkServer, o *packpb.Order) bool { return o.GetSurvey() != nil }, func() { time.Sleep(20 * time.Second) })
		s.encode("3+2")
		await()
		s.overwriteUntilRepacked(s.awaitPacked())
	}))
}
