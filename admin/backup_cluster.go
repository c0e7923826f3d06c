package admin

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/blockstore"
	"pstorage/internal/stall"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

// captureAllowance is the time for the snapshots of a large directory, which report no progress.
const captureAllowance = time.Hour

// BackupClusterID returns the ID by which backups identify this cluster.
func (c *Client) BackupClusterID(ctx context.Context) (string, error) {
	reply, err := callMeta(ctx, c, metapb.MetaClient.Members, &metapb.MembersRequest{})
	if err == nil && len(reply.GetClusterId()) == 0 {
		return "", Errorf(Unavailable, "the metadata servers did not return the cluster ID; try again")
	}
	return hex.EncodeToString(reply.GetClusterId()), c.Explain("contact the cluster", err)
}

func (c *Client) backupOrigin(ctx context.Context, schedule string) (none backupops.Origin, _ error) {
	id, err := c.BackupClusterID(ctx)
	if err != nil {
		return none, err
	}
	cluster, err := uuid.Parse(id)
	if err != nil {
		return none, fmt.Errorf("the metadata servers returned an invalid cluster ID: %w", err)
	}
	reply, err := callMeta(ctx, c, metapb.MetaClient.ListExports, &metapb.ListExportsRequest{KnowsMasks: true})
	if err != nil {
		return none, c.Explain("list exports", err)
	}
	return backupops.Origin{Cluster: c.config.Cluster, ClusterID: cluster, Schedule: schedule, Exports: reply.GetExports()}, nil
}

// backupCluster implements backupops.Cluster.
type backupCluster struct {
	*transfer
	blocks *blockstore.Client
}

// Lookup implements backupops.Cluster.
func (c backupCluster) Lookup(ctx context.Context, what string, request *metapb.LookupRequest) (*metapb.FileInfo, error) {
	f, err := callMeta(ctx, c.Client, metapb.MetaClient.Lookup, request)
	return f, c.Explain(what, err)
}

// OwnTenantLimits implements backupops.Cluster.
func (c backupCluster) OwnTenantLimits(ctx context.Context, directory string) (map[string]uint64, error) {
	return ownTenantLimits(ctx, c.Client, directory)
}

// Target implements backupops.Cluster.
func (c backupCluster) Target(ctx context.Context, iqn string) (*targetpb.Target, error) {
	t, _, err := c.findTarget(ctx, "target", iqn, false)
	return t, err
}

// TakeSnapshots implements backupops.Cluster.
func (c backupCluster) TakeSnapshots(ctx context.Context, request *metapb.SnapshotRequest) ([]*metapb.Snapshot, error) {
	request.Description = c.takenNow("backup")
	return c.takeSnapshots(ctx, request)
}

// Capture implements backupops.Cluster.
func (c backupCluster) Capture(ctx context.Context, request *metapb.CaptureRequest) (*metapb.CaptureReply, error) {
	request.Description = c.takenNow("backup")
	stall.Allow(ctx, captureAllowance)
	defer stall.Progress(ctx)
	return c.capture(ctx, request)
}

// SnapshotsBeside implements backupops.Cluster.
func (c backupCluster) SnapshotsBeside(ctx context.Context, s *metapb.Snapshot) ([]*metapb.Snapshot, error) {
	isSame := func(other *metapb.Snapshot) bool { return bytes.Equal(other.GetId(), s.GetId()) }
	if all, err := c.snapshotsOf(ctx, s.GetPath()); slices.ContainsFunc(all, isSame) || err != nil && CodeOf(err) == Unavailable {
		return all, err
	}
	now, err := c.findSnapshot(ctx, views.UUIDText(s.GetId()))
	if err != nil {
		return nil, err
	}
	if all, err := c.snapshotsOf(ctx, now.GetPath()); slices.ContainsFunc(all, isSame) {
		return all, err
	}
	return []*metapb.Snapshot{now}, nil
}

// KeepSnapshot implements backupops.Cluster.
func (c backupCluster) KeepSnapshot(ctx context.Context, s *metapb.Snapshot, labels views.Labels) ([]*metapb.Snapshot, error) {
	_, err := callMeta(ctx, c.Client, metapb.MetaClient.SetLabels, &metapb.SetLabelsRequest{Snapshot: s.GetId(), Set: labels})
	var all []*metapb.Snapshot
	if err == nil {
		if all, err = c.SnapshotsBeside(ctx, s); CodeOf(err) == NotFound { // the trash hides it now
			return nil, nil
		}
	}
	return all, c.explainSnapshot("keep its snapshot", err)
}

// DropSnapshots implements backupops.Cluster.
func (c backupCluster) DropSnapshots(list ...*metapb.Snapshot) {
	c.dropBackupSnapshots(list...)
}

// IsDeleted implements backupops.Cluster.
func (c backupCluster) IsDeleted(ctx context.Context, s *metapb.Snapshot) bool {
	_, err := c.findSnapshot(ctx, views.UUIDText(s.GetId()))
	return CodeOf(err) == NotFound
}

// IsAbandoned implements backupops.Cluster.
func (c backupCluster) IsAbandoned(s *metapb.Snapshot) bool {
	return c.isAbandoned(s)
}

// OpenSnapshot implements backupops.Cluster.
func (c backupCluster) OpenSnapshot(ctx context.Context, s *metapb.Snapshot) (*blockstore.Snapshot, error) {
	device, err := c.blocks.OpenListedSnapshot(ctx, s)
	return device, c.explainSnapshot("open the snapshot", err)
}

// Changed implements backupops.Cluster.
func (c backupCluster) Changed(s, since *blockstore.Snapshot) backup.Changed {
	return changedSince(s, since)
}

// WarnIfDiverged implements backupops.Cluster.
func (c backupCluster) WarnIfDiverged(ctx context.Context, path string) {
	c.Scrubber().warnIfDiverged(ctx, path)
}

// Warnf implements backupops.Cluster.
func (c backupCluster) Warnf(format string, args ...any) {
	c.notify(Warning, format, args...)
}
