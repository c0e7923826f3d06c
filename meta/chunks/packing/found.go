package packing

import (
	"context"
	"maps"
	"slices"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	lostblocks "pstorage/meta/internal/loss"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

// foundBatch is the most packs of one entry.
const foundBatch = 2048

// Adopt adds to recovered metadata the packs and the copies of shards that it lacks (PackFound,
// ShardFound, ShardKeep). All chunk servers must be up, and their chunks in the table. It must
// succeed before anything is swept.
func (e *Engine) Adopt(ctx context.Context) error {
	c, up := e.keeper.cluster, e.keeper.sessions.Up()
	var found []*packpb.Identity
	for _, s := range up {
		if !c.leader.LeftOut().Has(rules.PackFound) {
			found = append(found, s.Unrecorded().Packs...)
		}
	}
	unused, err := c.identifyUnused(ctx, up, found)
	if err != nil {
		return err
	}
	changed := map[uint64]*packpb.Pack{}
	err = c.leader.View(func(v *fsm.View) error {
		addPacks(v, slices.Concat(found, unused), changed)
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
	if err != nil {
		return err
	}
	return c.doubtUnused(ctx)
}

// doubtUnused keeps the packs that the lost metadata may have stranded (ShardKeep), and begun to
// recover. A survey releases those whose chunks have no lost blocks.
func (c *cluster) doubtUnused(ctx context.Context) error {
	var unused []*packpb.Pack
	err := c.leader.View(func(v *fsm.View) error {
		if c.leader.LeftOut().Has(rules.ShardKeep) {
			return nil
		}
		for p := range v.Packs().From(0) {
			if p.Stranded() || c.hasShards(p) && c.isUnpacked(v, fsm.ChunkOfPack(p)) {
				unused = append(unused, p)
			}
		}
		return nil
	})
	for _, p := range unused {
		if err == nil {
			err = lostblocks.Suspect(ctx, c.leader, fsm.ChunkOfPack(p))
		}
		if err == nil {
			_, err = c.commit(ctx, &packpb.Change{Change: &packpb.Change_Doubt{Doubt: p.Identity.Id}})
		}
	}
	return err
}

// hasShards reports whether any shard of a pack may still exist.
func (c *cluster) hasShards(p *packpb.Pack) bool {
	for number, server := range p.Servers() {
		if s := c.sessions.Get(server); s == nil || s.Health(fsm.ShardKey(p.Name(number))) == sessions.Sound {
			return true
		}
	}
	return false
}

// isUnpacked reports whether no member of a chunk had a pack in its inventory.
func (c *cluster) isUnpacked(v *fsm.View, k fsm.ChunkKey) bool {
	var chunk fsm.Chunk
	return v.Chunk(k, &chunk) && !slices.ContainsFunc(chunk.Insync, func(server uint32) bool {
		s := c.sessions.Get(server)
		return s != nil && s.Unrecorded().Packed[k]
	})
}

func addPacks(v *fsm.View, found []*packpb.Identity, changed map[uint64]*packpb.Pack) {
	for _, id := range found {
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
