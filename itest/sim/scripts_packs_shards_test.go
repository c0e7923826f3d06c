package sim

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// beforeRebuild is before for the first rebuild of a shard. The step gets the pack with the new
// copy. await also waits until that copy has replaced the old one, or was removed.
func (s packStage) beforeRebuild(step func(*packpb.Pack)) (await func()) {
	var first atomic.Pointer[packpb.Rebuild]
	sent := s.before(func(_ *chunkServer, o *packpb.Order) bool {
		return o.GetRebuild() != nil && first.CompareAndSwap(nil, o.GetRebuild())
	}, func() { step(first.Load().To.Pack) })
	return func() {
		sent()
		o := first.Load()
		s.until("one copy is removed", func() bool { return !s.hasShard(o.From.Pack, int(o.Number)) || !s.hasShard(o.To.Pack, int(o.Number)) })
	}
}

func (s packStage) hasShard(p *packpb.Pack, number int) bool {
	return len(s.server(p.Shards[number].Server).filesOf(fsm.ShardKey(p.Name(number)))) > 0
}

// damagedWhenRebuilt has a disk damage the new copy of a shard, in a page that has no parity left.
func damagedWhenRebuilt(st *stage) {
	s := packStage{stage: st}
	client, meta, stop := s.startStoreClient(50, func(m metapb.MetaClient) metapb.MetaClient { return m })
	defer stop()
	f, p := s.createPacked(client, meta)
	read := func() {
		if lost := s.lostBlocks(client, f.Path); len(lost) > 0 {
			s.wrong("the blocks %v are lost", lost)
		}
	}
	await := s.beforeRebuild(func(next *packpb.Pack) {
		s.rotPage(p, 3, 1)
		s.rotPage(p, 4, 1)
		s.rotWhenSynced(next, 0, 1)
	})
	s.rotShard(p, 0)
	read()
	await()
	read()
	_, err := meta.Remove(context.Background(), &metapb.RemoveRequest{Path: f.Path})
	s.need(err)
}

// movedDuringShardRebuild moves a disk with one shard into the host on which another is being
// rebuilt. The old copy comes back, and then that host fails, which 2+1 has to survive.
func movedDuringShardRebuild(s packStage) {
	s.writeAll()
	s.encode("2+1")
	p := s.awaitPacked()
	old, moved := s.server(p.Shards[0].Server), s.server(p.Shards[1].Server)
	var target *chunkServer
	await := s.beforeRebuild(func(next *packpb.Pack) {
		target = s.server(next.Shards[0].Server)
		moved.host = target.name
		s.need(old.back())
		s.restart(false, moved)
		s.until("the move is recorded", func() (recorded bool) { // the old session may still count as up
			s.view(func(v *fsm.View) {
				for _, server := range v.Servers() {
					recorded = recorded || server.Id == moved.id && server.Host == target.name
				}
			})
			return recorded
		})
		s.until("both servers are up", func() bool { return s.isUp(old) && s.isUp(moved) })
	})
	s.kill(old, false)
	await()
	s.kill(target, false)
	s.kill(moved, false)
	if err := s.await(inactive, "the chunk is read with one host down", s.unreadable); err != nil {
		s.wrong("%v", err)
	}
	moved.host = ""
	s.need(target.back())
	s.need(moved.back())
}

// unreadable says why no running member can read the first chunk; empty if one can.
func (s packStage) unreadable() string {
	why := "no member is running"
	for _, c := range s.members(s.v, 0) {
		if c.store == nil {
			continue
		}
		_, err := c.codes(fsm.ChunkKey{File: s.v.file}, s.record(s.v, 0).Version, nil)
		if err == nil {
			return ""
		}
		why = err.Error()
	}
	return why
}

// damagedInTurn damages two shards after there was time to rebuild a third. Every server has a
// shard, so the new copy has to be written beside the damaged one.
func damagedInTurn(s packStage) {
	p := s.pack()
	s.rotShard(p, 0)
	s.use(func(a *actor) { a.reads(0, 0)() })
	for end := time.Now().Add(3 * inactive); s.hasShard(p, 0) && time.Now().Before(end); {
		time.Sleep(time.Second)
	}
	s.rotShard(p, 3)
	s.rotShard(p, 4)
	s.use(func(a *actor) { a.reads(0, few...)() })
}

// reattachedBeforeInstall has servers report complete shards in a new inventory, before the leader
// learns that their pack is written.
func reattachedBeforeInstall(s packStage) {
	resume := stall(&s.stalled.written)
	defer resume()
	var source *chunkServer
	var p *packpb.Pack
	await := s.before(func(c *chunkServer, o *packpb.Order) bool {
		first := o.GetWrite().GetPack().GetPack().GetIdentity().GetId() == 1
		if first {
			source, p = c, o.GetWrite().Pack.Pack
		}
		return first
	}, func() {})
	s.encode("3+2")
	await()
	time.Sleep(time.Second)
	others := slices.DeleteFunc([]int{0, 1, 2, 3, 4}, func(number int) bool { return p.Shards[number].Server == source.id })
	for _, number := range others {
		s.net.resetConnections(s.server(p.Shards[number].Server).name, s.leaderName())
	}
	s.until("the shards are swept", func() bool {
		return !slices.ContainsFunc(others, func(number int) bool { return s.hasShard(p, number) })
	})
	resume()
	s.awaitJob()
}
