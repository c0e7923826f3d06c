package sim

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore"
	"pstorage/meta/fsm"
	"pstorage/meta/packpb"
)

// stall sets a flag for awaitCleared until resume is called.
func stall(what *atomic.Bool) (resume func()) {
	what.Store(true)
	return func() { what.Store(false) }
}

// awaitJob waits until the running conversion ends. The chunk is not surveyed before that.
func (s packStage) awaitJob() {
	s.before(func(_ *chunkServer, o *packpb.Order) bool { return o.GetSurvey() != nil }, func() {})()
}

func (s packStage) packOn(c *chunkServer) uint64 { return c.packsInUse()[fsm.ChunkKey{File: s.v.file}] }

func isUnpackOrder(_ *chunkServer, o *packpb.Order) bool { return o.GetUnpack() != nil }

// powerCutAfterComparison cuts the power of a replica that has left the activity log with writes
// that no holder has flushed. The chunk has too little data to be packed.
func powerCutAfterComparison(st *stage) {
	s := packStage{st, st.volumes[0]}
	s.configure(map[string]string{"mds.wd.takeover_tout": "1h"})
	s.bypass.Store(new(true))
	c := s.prepared(s.v, 0)
	a := s.open(s.v, nil)
	for range 8 { // until the checkpoint of the replica's entry, which syncs its file, has passed
		a.does(a.writes(0, few...))
		time.Sleep(5 * time.Second)
	}
	a.does(a.writes(0, few...))
	a.dies(true)
	s.encode("3+2")
	time.Sleep(stepTimeout / 2) // the watch alone takes a minute
	s.until("the replicas are compared", func() bool { return s.hasOrdered("clean") })
	s.awaitJob()
	s.restart(true, c)
	s.configure(settings)
}

// changesWithoutIndex asks for the changes between two snapshots while every copy of the index is
// damaged. The damage ends before the client's second request, which would report all blocks as
// lost, and so as changed.
func changesWithoutIndex(s packStage) {
	s.snapshot()
	s.write(0, 1)
	s.snapshot()
	s.readSnapshots()
	p := s.pack()
	invert := func() {
		for number := range p.Shards {
			s.rotPage(p, number, indexPage)
		}
	}
	invert()
	var request sync.WaitGroup
	defer request.Wait()
	defer stall(&s.stalled.tables)()
	request.Go(s.checkChanges)
	time.Sleep(time.Second)
	invert()
}

// unpackedBeforeMerge unpacks replicas that have a newer block in the layer of a deleted snapshot.
func unpackedBeforeMerge(s packStage) {
	s.pack()
	defer stall(&s.stalled.merges)()
	await := s.before(isUnpackOrder, func() {
		s.write(0)
		s.snapshot()
		s.write(1) // a single file would need no merge
		s.removeSnapshot(s.liveSnapshots()[0])
		s.until("the layer is gone", func() bool {
			return !slices.ContainsFunc(s.members(s.v, 0), func(c *chunkServer) bool { return c.store.Gone(s.v.file) == nil })
		})
	})
	s.encode(packpb.None)
	await()
	s.awaitJob()
	s.use(func(a *actor) { a.reads(0, few...)() })
}

func unpackedLate(s packStage) { s.unpackAcrossAdoption(func() {}) }

func unpackedLateBelowSnapshot(s packStage) { s.unpackAcrossAdoption(s.snapshot) }

// unpackAcrossAdoption delays an order to unpack until the leader has given up, and has installed
// a new pack. The replica accepts the order, and adopts the new pack while it locates the old one.
func (s packStage) unpackAcrossAdoption(beforeWrite func()) {
	old, first := s.pack().Identity.Id, s.members(s.v, 0)[0]
	var unpack, adopt, others atomic.Bool
	defer stall(&unpack)()
	defer stall(&adopt)()
	defer stall(&others)() // they keep the old pack in the table
	s.onOrder.Store(new(func(c *chunkServer, o *packpb.Order) {
		switch {
		case isUnpackOrder(c, o):
			awaitCleared(&unpack)
		case isAdopt(c, o) && c == first:
			awaitCleared(&adopt)
		case isAdopt(c, o):
			awaitCleared(&others)
		}
	}))
	s.encode(packpb.None)
	s.until("the order is sent", func() bool { return s.hasOrdered("unpack") })
	beforeWrite()
	s.write(0, 1)
	s.encode("2+2")
	time.Sleep(stepTimeout) // the order times out, and the chunk is left alone
	s.until("a new pack is installed", func() bool { all, _ := s.packs(); return len(all) == 2 })
	resume := stall(&s.stalled.locations)
	defer resume()
	unpack.Store(false)
	time.Sleep(time.Second / 2)
	adopt.Store(false)
	s.until("the new pack is adopted", func() bool { return s.packOn(first) != old })
	resume()
	time.Sleep(time.Second) // no job waits for the result
	s.compareReplicas()
}

// resyncedWhileUnpacking drops a replica that has filled its upper layer, and waits for the rate
// limit. The resync makes the filled block absent again, as it is in the source.
func resyncedWhileUnpacking(st *stage) {
	s := packStage{st, st.volumes[0]}
	s.configure(packEverything)
	s.snapshot()
	s.write(0)
	s.pack()
	first := s.members(s.v, 0)[0]
	s.configure(map[string]string{"mds.wd.recovery_rate": "200"}) // 20 s for the block
	s.encode(packpb.None)
	s.until("the layer is being filled", func() bool { return s.hasOrdered("unpack") && len(first.filesOf(fsm.ChunkKey{File: s.v.file})) > 0 })
	s.configure(map[string]string{"mds.wd.recovery_rate": "0"})
	a := s.open(s.v, nil)
	s.hold(a, first)
	a.does(a.writes(0, 1))
	s.letGo(a, first)
	a.closes()
	s.until("the replica is resynced", func() bool { return s.isMember(s.v, 0, first) })
	s.awaitJob()
	s.compareReplicas()
}

// sealedLate delays the seals of a job for long enough that a second job could pack a newer layer.
func sealedLate(s packStage) {
	await := s.before(func(_ *chunkServer, o *packpb.Order) bool { return o.GetSeal().GetPack() == 1 }, func() {
		s.snapshot()
		s.write(0, 1)
		time.Sleep(inactive) // longer than the pause between two walks
	})
	s.encode("3+2")
	await()
	s.awaitJob()
}

// deletedBeforePacking has a reader keep a snapshot open that the pack does not include.
func deletedBeforePacking(s packStage) {
	s.snapshot()
	s.write(0, 1)
	sn, a := s.liveSnapshots()[0], s.open(s.volumes[1], nil)
	dev, err := a.p.store.OpenSnapshot(context.Background(), s.v.path, sn.name)
	s.need(err)
	defer dev.Close()
	s.need(s.readTreeSnapshot(sn, dev, 0))
	s.part(a.p.host.name, s.metaNames(), true) // only a chunk server can report the deletion
	s.removeSnapshot(sn)
	s.until("the layers are merged", func() bool { return s.unmerged() == "" })
	s.pack()
	if err := s.readTreeSnapshot(sn, dev, 0); !errors.Is(err, blockstore.ErrSnapshotDeleted) {
		s.wrong("a read of a deleted snapshot ends with: %v", err)
	}
	s.part(a.p.host.name, s.metaNames(), false)
}
