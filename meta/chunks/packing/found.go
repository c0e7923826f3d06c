package packing

import (
	"context"
	"maps"
	"slices"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

// foundBatch is the most packs of one entry.
const foundBatch = 2048

// Adopt adds to recovered metadata the packs that replicas use, and the copies of shards that it
// lacks (PackFound, ShardFound). All chunk servers must be up, and their chunks in the table. It
// must succeed before anything is swept.
func (e *Engine) Adopt(ctx context.Context) error {
	c, up := e.keeper.cluster, e.keeper.sessions.Up()
	changed := map[uint64]*packpb.Pack{}
	err := c.leader.View(func(v *fsm.View) error {
		for _, s := range up {
			if !c.leader.LeftOut().Has(rules.PackFound) {
				addPacks(v, s, changed)
			}
		}
		for _, s := range up {
			if !c.leader.LeftOut().Has(rules.ShardFound) {
				c.addShards(v, s, changed)
			}
		}
		return nil
	})
	for some := range slices.Chunk(slices.Collect(maps.Values(changed)), foundBatch) {
		if err == nil {
			c.log.Warn("chunk servers have packs or shards that the recovered metadata lacks", "packs", len(some))
			_, err = c.commit(ctx, &packpb.Change{Change: &packpb.Change_Found{Found: &packpb.Found{Packs: some}}})
		}
	}
	return err
}

func addPacks(v *fsm.View, s *sessions.Session, changed map[uint64]*packpb.Pack) {
	for _, id := range s.Unrecorded().Packs {
		p := &packpb.Pack{Identity: id, ShardBlocks: shardBlocks(0, id.Scheme())}
		if v.Packs().Get(id.Id) != nil || !v.Chunk(fsm.ChunkOfPack(p), new(fsm.Chunk)) {
			continue
		}
		for range id.Scheme().Shards() {
			p.Shards = append(p.Shards, &packpb.Shard{})
		}
		changed[id.Id] = p
	}
}

// addShards takes a copy in place of one that is missing, or older and not recorded. All copies of
// a shard are equal. If two shards end up in one failure domain, one is moved later.
func (c *cluster) addShards(v *fsm.View, s *sessions.Session, changed map[uint64]*packpb.Pack) {
	for name, blocks := range s.Unrecorded().Shards {
		p := changed[name.Pack]
		if p == nil {
			p = v.Packs().Get(name.Pack)
		}
		if name.Number >= len(p.GetShards()) {
			continue
		}
		had, key := p.Shards[name.Number], fsm.ShardKey(p.Name(name.Number))
		recorded := v.Packs().Holds(had.Server, key)
		if recorded && c.sessions.Sound(had.Server, key) || !recorded && had.Server != 0 && had.Copy >= name.Copy {
			continue
		}
		p.Shards[name.Number] = &packpb.Shard{Server: s.ID, Copy: name.Copy}
		p.LastCopy, p.ShardBlocks, changed[name.Pack] = max(p.LastCopy, name.Copy), blocks, p
	}
}
