package admin

import (
	"context"

	"github.com/google/uuid"

	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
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
		surveys = append(surveys, views.Survey{Name: names[i], Size: s.Size, Data: s.Data, Unique: s.Own, Shared: s.Data - s.Own, Snapshots: s.Kept,
			Replicas: replicas, Space: (s.Own + s.Kept) * int64(replicas), SnapshotBytes: s.Kept, ReplicasNorm: replicas})
	}
	return surveys, nil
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
	open := map[string]*blockstore.Snapshot{} // by UUID
	for _, s := range views.NewSnapshots(reply.GetSnapshots()) {
		now, err := client.OpenSnapshot(ctx, path, s.UUID)
		if err != nil {
			return nil, err
		}
		defer now.Close()
		open[s.UUID] = now
		u := views.Usage{Snapshot: s}
		u.Data, err = backup.Data(ctx, now.Extents, now.Size())
		written, before := u.Data, open[s.Parent]
		if err == nil && before != nil {
			written, err = backup.Data(ctx, changedSince(now, before), now.Size())
		}
		if err != nil {
			return nil, err
		}
		// Otherwise it is the first of a clone, whose writes cannot be told apart from the parent's.
		if before != nil || s.Parent == uuid.Nil.String() {
			u.Count(written, int64(f.GetEffective().GetReplicasNorm()))
		}
		usage = append(usage, u)
	}
	return usage, nil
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
