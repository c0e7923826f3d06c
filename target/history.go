package target

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/google/uuid"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

// Older implements block.Historian. For a snapshot it returns the earlier snapshots of the same
// volume. The name of one without a name is its UUID.
func (v *Volumes) Older(ctx context.Context, name string) ([]block.State, error) {
	if _, ok := v.diskNamed(name); ok {
		return nil, nil // the images know no history that could be reported
	}
	f, ok, err := v.snapshotNamed(ctx, name)
	if err != nil || !ok {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	this, err := v.meta.OpenSnapshot(ctx, &metapb.OpenSnapshotRequest{Path: f.path, Name: f.name, ReadsParent: true, KnowsMasks: true})
	if err != nil {
		return nil, explain(err)
	}
	rep, err := v.meta.ListSnapshots(ctx, &metapb.ListSnapshotsRequest{Path: f.path})
	if err != nil {
		return nil, explain(err)
	}
	hidden := false
	if slices.ContainsFunc(rep.Snapshots, isUnrequested) {
		if hidden, err = v.hidesSystemSnapshots(ctx, f.path); err != nil {
			return nil, err
		}
	}
	var out []block.State
	for _, s := range slices.Backward(rep.Snapshots) {
		if !takenBefore(s, this.Snapshot) || s.Deleting || len(s.Id) != 16 || hidden && isUnrequested(s) {
			continue
		}
		state := block.State{Name: s.Name, ID: [16]byte(s.Id)}
		if state.Name == "" {
			state.Name = uuid.UUID(s.Id).String()
		}
		out = append(out, state)
	}
	return out, nil
}

// takenBefore reports whether s is older than another snapshot of the volume. Each switch of the
// volume to a snapshot has given it a new file, and only the last file gets snapshots.
func takenBefore(s, other *metapb.Snapshot) bool {
	return cmp.Or(cmp.Compare(s.File, other.GetFile()), cmp.Compare(s.Layer, other.GetLayer())) < 0
}

// Since implements block.Historian. It keeps both snapshots open until the result is closed.
func (v *Volumes) Since(ctx context.Context, of block.VolumeInfo, older [16]byte) (block.Changes, error) {
	f, ok, err := v.snapshotNamed(ctx, of.Name)
	if err != nil || !ok {
		return nil, errors.Join(block.ErrNotFound, err)
	}
	newer, err := v.openShared(ctx, f.path, of.ID)
	if err != nil {
		return nil, err
	}
	since, err := v.openShared(ctx, f.path, older)
	if err != nil {
		return nil, errors.Join(err, newer.Close())
	}
	return &snapshotDiff{newer, since}, nil
}

// openShared opens a snapshot of a volume, or shares one that is open.
func (v *Volumes) openShared(ctx context.Context, path string, id uuid.UUID) (*volumeHandle, error) {
	d, _, err := v.useSnapshot(ctx, "", snapshotName{path, id.String()})
	if err != nil {
		return nil, err
	}
	return d.(*volumeHandle), nil
}

// snapshotDiff has the changes between two snapshots.
type snapshotDiff struct{ newer, since *volumeHandle }

// Changed implements block.Changes.
func (c *snapshotDiff) Changed(ctx context.Context, offset, length int64, limit int) ([]block.Change, error) {
	return c.newer.Device.(snapshot).changed(ctx, c.since.Device.(snapshot), offset, length, limit)
}

// Close implements block.Changes.
func (c *snapshotDiff) Close() error { return errors.Join(c.newer.Close(), c.since.Close()) }

// volumeSnapshot is a snapshot of a volume of the cluster.
type volumeSnapshot struct{ *blockstore.Snapshot }

func (s volumeSnapshot) changed(ctx context.Context, since snapshot, offset, length int64, limit int) ([]block.Change, error) {
	older, ok := since.(volumeSnapshot)
	if !ok {
		return nil, blockstore.ErrNotComparable
	}
	return s.Changed(ctx, older.Snapshot, offset, length, limit)
}

var _ block.Historian = (*Volumes)(nil)
