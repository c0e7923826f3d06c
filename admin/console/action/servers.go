package action

import (
	"context"
	"errors"

	"pstorage/admin"
	"pstorage/internal/english"
)

var serverActions = []*Action{
	{ID: "release", run: releaseServer, Title: "Release chunk server {server}", Button: "Release",
		Words: words("rm-cs --wait"), Next: "/hosts", Fields: []Field{server}, Destroys: true,
		About: "The server's replicas are first moved to other servers, so redundancy is maintained. The server is then removed permanently. " +
			"If no other server can take its replicas, add a disk first, or replace this one as the Disks page describes."},
	{ID: "keep", run: cancelRelease, Title: "Cancel the release of chunk server {server}", Button: "Cancel release",
		Words: words("rm-cs --cancel"), Next: "/hosts", Fields: []Field{server},
		About: "The server stays in the cluster. Replicas that have already been moved are not moved back."},
	{ID: "drop", run: releaseServer, Title: "Drop chunk server {server}", Button: "Drop",
		Words: words("disk remove"), Next: "/hosts", Fields: []Field{server}, Destroys: true,
		About: "Drop a server only if its disk is permanently lost. Any data loss is reported before you confirm. " +
			"To put a new disk in its place, follow the Disks page instead."},
	{ID: "remove-mds", run: removeMetadataServer, Title: "Remove metadata server {server}", Button: "Remove",
		Words: words("rm-mds"), Next: "/hosts", Fields: []Field{server}, Destroys: true,
		About: "The server is removed permanently. The remaining servers must be able to form a quorum."},
}

func chunkServerIDs(t *task) ([]uint32, error) {
	id, err := t.number("server", 32)
	return []uint32{uint32(id)}, err
}

// releaseServer releases or drops a chunk server. It asks again whenever more would be lost than
// was confirmed.
func releaseServer(ctx context.Context, t *task) error {
	ids, err := chunkServerIDs(t)
	if err != nil {
		return err
	}
	force := t.Action.ID == "drop"
	plan, err := t.admin.PlanRelease(ctx, ids, force)
	if err := t.confirm(ctx, plan, err); err != nil {
		return err
	}
	servers, err := t.admin.ReleaseChunkServers(ctx, ids, admin.ReleaseOptions{Force: force, Plan: plan})
	switch {
	case errors.Is(err, admin.ErrPlanOutdated):
		return releaseServer(ctx, t)
	case err != nil:
		return err
	case !force:
		return t.handOver(admin.ReleaseTaskID(ids[0]), nil)
	case len(servers) > 0 && servers[0].Active():
		t.say("chunk server %d is releasing: %s to move", ids[0], english.Count(servers[0].Chunks, "chunk"))
	default:
		t.say("dropped chunk server %d", ids[0])
	}
	return nil
}

func cancelRelease(ctx context.Context, t *task) error {
	ids, err := chunkServerIDs(t)
	if err == nil {
		_, err = t.admin.CancelRelease(ctx, ids)
	}
	return t.result(err, "canceled the release of chunk server %d", ids[0])
}

func removeMetadataServer(ctx context.Context, t *task) error {
	id, err := t.number("server", 64)
	if err != nil {
		return err
	}
	plan, err := t.admin.PlanRemoveMetadataServer(ctx, id)
	if err := t.confirm(ctx, plan, err); err != nil {
		return err
	}
	return t.result(t.admin.RemoveMetadataServer(ctx, id, false), "metadata server %d is no longer part of the cluster; its directory can be deleted", id)
}
