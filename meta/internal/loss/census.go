package loss

import (
	"context"
	"maps"
	"slices"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

const (
	// tableTimeout is how long a server may take for one block table.
	tableTimeout = 10 * time.Second
	// maxSnapshots is how many affected snapshots of a volume are named.
	maxSnapshots = 5
)

// census finds the volumes that read the lost blocks of one chunk.
type census struct {
	sessions    *sessions.Registry
	volumes     map[uint64]*exposure
	remains     bool // some layer has lost blocks, even if nothing reads them now
	provisional bool // the result can change although the metadata does not
	partial     bool // a member has not answered, and may have further lost blocks
}

// exposure is what one volume reads of them.
type exposure struct {
	lost      blockSet
	current   bool
	snapshots []string
}

// visit follows lost blocks up through the layers of a level and its clones. lost has those of its
// parent. It returns false if a table could not be read.
func (c *census) visit(ctx context.Context, l *level, lost blockSet) bool {
	previous := uint32(0)
	for _, layer := range l.layers {
		present, own, ok := c.table(ctx, l, &scrubpb.Range{Layer: layer.Number, Below: layer.Number - previous - 1, Count: l.blocks})
		if !ok {
			return false
		}
		if previous, lost = layer.Number, lost.without(present); !l.separate {
			lost, c.remains = lost.union(own), c.remains || len(own) > 0
		}
		seen := lost.intersect(blockSet{0, layer.end})
		if len(seen) == 0 {
			continue
		}
		c.provisional = c.provisional || layer.Top && l.open
		if layer.Visible {
			c.expose(l.volume, layer, seen)
		}
		for i := range layer.clones {
			if !c.visit(ctx, &layer.clones[i], seen) {
				return false
			}
		}
	}
	return true
}

func (c *census) expose(volume uint64, in layer, lost blockSet) {
	e := c.volumes[volume]
	if e == nil {
		e = &exposure{}
		c.volumes[volume] = e
	}
	e.lost, e.current = e.lost.union(lost), e.current || in.Top
	if !in.Top && len(e.snapshots) < maxSnapshots {
		e.snapshots = append(e.snapshots, in.Snapshot)
	}
}

// table returns the blocks of a layer that every replica has, and those that any has lost. It does
// not ask a corrupt replica, whose blocks may be about to be given up.
func (c *census) table(ctx context.Context, l *level, r *scrubpb.Range) (present, lost blockSet, ok bool) {
	if len(l.insync) == 0 {
		return nil, nil, true
	}
	present = blockSet{0, l.blocks}
	m := &scrubpb.Examine{Chunk: &scrubpb.Chunk{File: l.key.File, Index: l.key.Index}, Version: l.version, Mode: scrubpb.Examine_LAYERS, Table: r}
	for _, server := range l.insync {
		var table *scrubpb.Table
		if s := c.sessions.Get(server); s != nil && s.Health(l.key) == sessions.Sound {
			result, _ := s.Do(ctx, &metapb.Command{Command: &metapb.Command_Examine{Examine: m}}, tableTimeout) // a failure has no table
			table = result.GetExamined().GetTable()
		}
		if table == nil {
			c.provisional, c.partial = true, true
			continue
		}
		present, lost, ok = present.intersect(table.Present), lost.union(table.Lost), true
	}
	return present, lost, ok
}

// readers returns the result. An acknowledgment stays unless the volume has more lost blocks now.
func (c *census) readers(before []*scrubpb.LostChunk_Reader) (all []*scrubpb.LostChunk_Reader) {
	was := map[uint64]damage{}
	for _, r := range before {
		was[r.Volume] = was[r.Volume].with(r)
	}
	for _, volume := range slices.Sorted(maps.Keys(c.volumes)) {
		e := c.volumes[volume]
		r := &scrubpb.LostChunk_Reader{Volume: volume, Blocks: e.lost.count(), Current: e.current}
		r.Acknowledged = !was[volume].alarms && r.Blocks <= was[volume].blocks
		if !e.current {
			r.Snapshots = e.snapshots
		}
		all = append(all, r)
	}
	return all
}
