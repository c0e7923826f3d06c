package sim

import (
	"context"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// Scripts in which packing or the removal of a surplus replica meets damage that nobody has
// noticed.

func (s *stage) stopScrubs() {
	packStage{stage: s}.configure(map[string]string{"mds.wd.verify_chunks": "0"})
}

func (s *stage) setReplicas(v *volume, norm, least uint32) {
	s.need(s.ask(func(ctx context.Context, admin metapb.MetaClient) error {
		_, err := admin.SetAttributes(ctx, &metapb.SetAttributesRequest{Path: v.path, Attributes: attributes(norm, least)})
		return err
	}))
}

// divergeFrom makes the first block wrong in all replicas but one, with valid checksums.
func (s *stage) divergeFrom(right *chunkServer, v *volume) {
	for _, c := range s.members(v, 0) {
		if c != right {
			s.replaceFirstBlock(c, v)
		}
	}
}

func (s *stage) hasDiverged(v *volume) (has bool) {
	s.view(func(view *fsm.View) { has = view.Divergence(fsm.ChunkKey{File: v.file}) != nil })
	return has
}

// keepVersionOf resolves a divergence, which must have been reported.
func (s *stage) keepVersionOf(right *chunkServer, v *volume) {
	if !s.hasDiverged(v) {
		s.wrong("replicas that differed were destroyed without a report")
		return
	}
	c := s.adminOn("admin")
	defer c.Close()
	plan, err := c.Scrubber().PlanResolve(context.Background(), v.path, nil, right.id)
	s.need(err)
	s.need(c.Scrubber().Resolve(context.Background(), plan))
}

// packedWhileDiverged enables erasure coding while only one replica has the right data.
func packedWhileDiverged(s packStage) {
	s.stopScrubs()
	right := s.members(s.v, 0)[0]
	s.divergeFrom(right, s.v)
	s.write(1) // which leaves the chunk clean
	s.encode("3+2")
	s.until("the chunk is packed or reported", func() bool { _, users := s.packs(); return users > 0 || s.hasDiverged(s.v) })
	s.keepVersionOf(right, s.v)
}

func packedWhileCorrupt(s packStage) {
	s.stopScrubs()
	s.rotAt(s.members(s.v, 0)[0], s.v, 0)
	s.encode("3+2")
	time.Sleep(2 * time.Minute) // the rebuilt replica has to be quiet
	s.awaitPacked()
}

// unpackedAfterHalfWrittenCollision: a holder dies when a write that keeps the checksum of a packed
// block has reached two of three replicas. The chunk is unpacked before the next holder comes.
func unpackedAfterHalfWrittenCollision(s packStage) {
	s.configure(map[string]string{"mds.wd.takeover_tout": "1h"})
	s.writeAll()
	s.use(func(a *actor) { a.putValue(recurringValues[1], 0, blockSectors) })
	s.pack()
	a := s.open(s.v, nil)
	a.does(a.writes(0, 1))
	s.hold(a, s.members(s.v, 0)[2])
	a.starts(func() { a.putValue(recurringValues[2], 0, blockSectors) })
	a.dies(true)
	s.encode(packpb.None)
	s.awaitUnpacked()
	s.configure(settings)
}

// surplusBesideRot lowers the replicas to one, while each has another corrupt block.
func surplusBesideRot(s *stage) {
	v := s.volumes[0]
	s.stopScrubs()
	s.prepared(v, 0)
	for i, c := range s.members(v, 0) {
		s.rotAt(c, v, few[i])
	}
	s.setReplicas(v, 1, 1)
	s.until("one replica is left", func() bool { return len(s.members(v, 0)) == 1 })
	time.Sleep(time.Second)
	packStage{s, v}.use(func(a *actor) { a.reads(0, few...)() })
	s.setReplicas(v, 3, 2)
}

func surplusBesideDivergence(s *stage) {
	v := s.volumes[0]
	s.stopScrubs()
	right := s.prepared(v, 0)
	s.divergeFrom(right, v)
	s.setReplicas(v, 1, 1)
	s.until("one replica is left", func() bool { return len(s.members(v, 0)) == 1 })
	s.keepVersionOf(right, v)
	s.setReplicas(v, 3, 2)
}
