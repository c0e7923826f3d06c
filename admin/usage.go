package admin

import (
	"bytes"
	"context"
	"slices"

	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// VolumeUsage measures, block by block, how much space volumes use.
func (c *Client) VolumeUsage(ctx context.Context, names ...string) ([]views.Survey, error) {
	paths, err := volumePaths(names)
	if err != nil {
		return nil, err
	}
	client, err := c.BlockClient()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	surveys := make([]views.Survey, 0, len(paths))
	for i, path := range paths {
		f, err := c.lookup(ctx, path)
		if err != nil {
			return nil, c.Explain(names[i], err)
		}
		s, err := client.Survey(ctx, path)
		if err != nil {
			return nil, c.Explain(names[i], err)
		}
		replicas := f.GetEffective().GetReplicasNorm()
		space, saved := rawSpace((s.Own+s.Kept)*int64(replicas), f.GetPacking())
		surveys = append(surveys, views.Survey{Name: names[i], Size: s.Size, Data: s.Data, Unique: s.Own, Shared: s.Data - s.Own, Snapshots: s.Kept,
			Replicas: replicas, Space: space, Saved: saved, SnapshotBytes: s.Kept, ReplicasNorm: replicas, DeletedBytes: s.Deleted})
	}
	return surveys, nil
}

// rawSpace corrects the space that a volume would take as replicas for its packs, which may be nil.
// The leader's figures can be some seconds old, so the size of the shards is a lower bound.
func rawSpace(replicated int64, p *packpb.Status) (space, saved int64) {
	space = max(replicated-p.GetSaved(), int64(p.GetUsage().GetStored()))
	return space, replicated - space
}

// SnapshotUsage measures how much data each snapshot of a volume holds, and how much of that was
// written since the previous one.
func (c *Client) SnapshotUsage(ctx context.Context, volume string) (usage []views.Usage, err error) {
	path, err := volumePath(volume)
	if err != nil {
		return nil, err
	}
	defer func() { err = c.explainSnapshot("usage of "+volume, err) }()
	f, err := c.lookup(ctx, path)
	if err != nil {
		return nil, err
	}
	reply, err := callMeta(ctx, c, metapb.MetaClient.ListSnapshots, &metapb.ListSnapshotsRequest{Path: path})
	if err != nil {
		return nil, err
	}
	client, err := c.BlockClient()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	all := reply.GetSnapshots()
	for rest := all; len(rest) > 0; {
		n := seriesLength(rest)
		measured, err := measureSeries(ctx, client, rest[:n], predecessor(all, rest[0]))
		if err != nil {
			return nil, err
		}
		for i, s := range views.NewSnapshots(rest[:n]) {
			u := views.Usage{Snapshot: s, Data: measured[i].Data}
			// The writes before the first snapshot of a clone cannot be told apart from its parent's.
			if i > 0 || len(rest[0].Parent) == 0 || predecessor(all, rest[0]) != nil {
				u.Count(measured[i].Written, int64(f.GetEffective().GetReplicasNorm()))
			}
			usage = append(usage, u)
		}
		rest = rest[n:]
	}
	return usage, nil
}

// predecessor returns the parent of a snapshot, if it is in a list.
func predecessor(all []*metapb.Snapshot, s *metapb.Snapshot) *metapb.Snapshot {
	if i := slices.IndexFunc(all, func(o *metapb.Snapshot) bool { return bytes.Equal(o.Id, s.Parent) }); i >= 0 {
		return all[i]
	}
	return nil
}

// seriesLength returns how many snapshots follow each other without a rollback or a truncation.
func seriesLength(list []*metapb.Snapshot) int {
	n := 1
	for n < len(list) && list[n].File == list[0].File && list[n].Size >= list[n-1].Size {
		n++
	}
	return n
}

// measureSeries measures the first snapshot of a series as a whole, and the others by their
// changes. before is the predecessor of the first, or nil.
func measureSeries(ctx context.Context, client *blockstore.Client, series []*metapb.Snapshot, before *metapb.Snapshot) ([]blockstore.SnapshotUsage, error) {
	first, err := client.OpenSnapshot(ctx, series[0].Path, views.UUIDText(series[0].Id))
	if err != nil {
		return nil, err
	}
	defer first.Close()
	var u blockstore.SnapshotUsage
	if u.Data, err = backup.Data(ctx, first.Extents, first.Size()); err != nil {
		return nil, err
	}
	if u.Written = u.Data; before != nil {
		since, err := client.OpenSnapshot(ctx, before.Path, views.UUIDText(before.Id))
		if err != nil {
			return nil, err
		}
		defer since.Close()
		if u.Written, err = backup.Data(ctx, changedSince(first, since), first.Size()); err != nil {
			return nil, err
		}
	}
	later, err := first.MeasureLater(ctx, series[1:])
	return slices.Insert(later, 0, u), err
}

// changedSince returns a function that compares two snapshots of a volume.
func changedSince(s, since *blockstore.Snapshot) backup.Changed {
	return func(ctx context.Context, offset, length int64, limit int) ([]block.Extent, error) {
		list, err := s.Changed(ctx, since, offset, length, limit)
		out := make([]block.Extent, len(list))
		for i, c := range list {
			out[i] = block.Extent{Offset: c.Offset, Length: c.Length, Allocated: c.Changed, Zero: c.Zero}
		}
		return out, err
	}
}
