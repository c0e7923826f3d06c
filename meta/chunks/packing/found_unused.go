package packing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

// identifyUnused finds out to which chunks the shards belong that neither the table nor a replica
// accounts for. Their packs may have been stranded in the lost changes.
func (c *cluster) identifyUnused(ctx context.Context, up []*sessions.Session, used []*packpb.Identity) (found []*packpb.Identity, err error) {
	if c.leader.LeftOut().Has(rules.ShardKeep) || c.leader.LeftOut().Has(rules.PackFound) {
		return nil, nil
	}
	unknown, err := c.locateUnknown(up, used)
	if err != nil {
		return nil, err
	}
	for _, at := range unknown {
		id, err := c.identify(ctx, at, up)
		if errors.Is(err, sessions.ErrGone) || ctx.Err() != nil { // the verification is repeated
			return nil, errors.Join(err, ctx.Err())
		}
		if err := c.keepIfOrphaned(ctx, at.Pack.Identity.Id, id, err); err != nil {
			return nil, err
		}
		if id != nil {
			found = append(found, id)
		}
	}
	return found, nil
}

// locateUnknown returns, by pack, one copy of each such shard.
func (c *cluster) locateUnknown(up []*sessions.Session, used []*packpb.Identity) (map[uint64]*packpb.Located, error) {
	unknown, isUsed := map[uint64]*packpb.Located{}, map[uint64]bool{}
	for _, id := range used {
		isUsed[id.Id] = true
	}
	inventories := map[uint32]sessions.Unrecorded{}
	for _, s := range up {
		inventories[s.ID] = s.Unrecorded()
	}
	return unknown, c.leader.View(func(v *fsm.View) error {
		for server, inventory := range inventories {
			for name := range inventory.Shards {
				if isUsed[name.Pack] || v.Packs().Get(name.Pack) != nil {
					continue
				}
				p := unknown[name.Pack].GetPack()
				if p == nil {
					p = &packpb.Pack{Identity: &packpb.Identity{Id: name.Pack}}
				}
				for len(p.Shards) <= name.Number {
					p.Shards = append(p.Shards, &packpb.Shard{})
				}
				p.Shards[name.Number] = &packpb.Shard{Server: server, Copy: name.Copy}
				unknown[name.Pack] = locate(v, p)
			}
		}
		return nil
	})
}

// identify asks one server after the other to read the pack's index. Older ones cannot.
func (c *cluster) identify(ctx context.Context, at *packpb.Located, up []*sessions.Session) (*packpb.Identity, error) {
	var failures error
	for _, s := range up {
		if !slices.Contains(at.Pack.Servers(), s.ID) {
			continue
		}
		out, err := c.order(ctx, s.ID, &packpb.Order{Order: &packpb.Order_Identify{Identify: at}})
		if id := out.GetIdentity(); id != nil {
			return id, nil
		}
		failures = errors.Join(failures, err)
	}
	return nil, failures
}

// keepIfOrphaned protects the shards of a pack that cannot be added to the table, unless its volume
// is known to be deleted. id is nil if the index is unreadable, for the given reason.
func (c *cluster) keepIfOrphaned(ctx context.Context, pack uint64, id *packpb.Identity, unreadable error) error {
	orphaned, volume := false, ""
	err := c.leader.View(func(v *fsm.View) error {
		known := id != nil && (v.WasDeleted(id.File) || v.Chunk(fsm.ChunkKey{File: id.File, Index: id.Index}, new(fsm.Chunk)))
		if orphaned = !known && !v.Packs().IsOrphaned(pack); id != nil && v.Node(id.File) != nil {
			volume = strings.TrimPrefix(v.Path(v.VolumeOf(id.File)), "/")
		}
		return nil
	})
	if err != nil || !orphaned {
		return err
	}
	c.log.Warn("keeping shards that belong to no known chunk", "pack", pack, "file", id.GetFile(), "chunk", id.GetIndex(), "error", unreadable)
	if volume != "" {
		c.leader.Report(events.Event{Code: "data-lost", Objects: []string{volume},
			What: fmt.Sprintf("{has|have} lost chunk %d, of which the recovered metadata has no record and only shards are left", id.Index)})
	}
	_, err = c.commit(ctx, &packpb.Change{Change: &packpb.Change_Keep{Keep: pack}, KeptFor: id.GetFile()})
	return err
}
