package action

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"slices"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/internal/english"
)

var directory = Field{Name: "folder", Label: "Data directory", Hint: "Use a dedicated disk formatted with XFS or ext4."}

var serverActions = []*Action{
	{ID: "add-cs", Title: "Add a chunk server", Next: "/hosts", Script: addChunkServer,
		About: "Run these commands as root on the host that has the disk. " +
			"The server appears on the Hosts page within seconds, and the cluster starts placing data on it.",
		Fields: []Field{withDefault(directory, "/pstorage/disk1/cs"), tierField(),
			{Name: "location", Label: "Location", Example: "0.0.1", Hint: "Three numbers in the form ROOM.ROW.RACK.", Optional: true}}},
	{ID: "add-mds", Title: "Add a metadata server", Next: "/hosts", Script: addMetadataServer,
		About: "Three metadata servers tolerate one failure, and five tolerate two. Run these commands as root on the new host.",
		Fields: []Field{withDefault(directory, "/pstorage/disk1/mds"), {Name: "address", Label: "Address",
			Hint: "Leave empty to use the new host's address in the back network.", Optional: true}}},
	{ID: "release", run: releaseServer, Title: "Release chunk server {server}", Button: "Release",
		Words: words("rm-cs --wait"), Next: "/hosts", Fields: []Field{server}, Destroys: true,
		About: "The server's replicas are first moved to other servers, so redundancy is maintained. The server is then removed permanently."},
	{ID: "keep", run: cancelRelease, Title: "Cancel the release of chunk server {server}", Button: "Cancel release",
		Words: words("rm-cs --cancel"), Next: "/hosts", Fields: []Field{server},
		About: "The server stays in the cluster. Replicas that have already been moved are not moved back."},
	{ID: "drop", run: releaseServer, Title: "Drop chunk server {server}", Button: "Drop",
		Words: words("rm-cs -f"), Next: "/hosts", Fields: []Field{server}, Destroys: true,
		About: "Drop a server only if its disk is permanently lost. Any data loss is reported before you confirm."},
	{ID: "remove-mds", run: removeMetadataServer, Title: "Remove metadata server {server}", Button: "Remove",
		Words: words("rm-mds"), Next: "/hosts", Fields: []Field{server}, Destroys: true,
		About: "The server is removed permanently. The remaining servers must be able to form a quorum."},
}

// onNewMachine returns the line of a command for a machine that may not know the cluster yet, after
// the line by which it joins. flags are pairs; those without a value are left out.
func onNewMachine(site Site, command string, flags ...string) string {
	reach := []string{"pstorage", "-c", site.Cluster, "-b", site.MDS}
	line := append(slices.Clone(reach), command)
	for pair := range slices.Chunk(flags, 2) {
		if pair[1] != "" {
			line = append(line, pair...)
		}
	}
	if site.Closed {
		return Shell(append(reach, "auth-node")...) + "\n" + Shell(line...)
	}
	return Shell(line...)
}

func addChunkServer(site Site, v url.Values) string {
	return onNewMachine(site, "make-cs", "-r", cmp.Or(v.Get("folder"), "DIRECTORY"), "-t", v.Get("tier"),
		"--location", v.Get("location")) + "\nsystemctl enable --now pstorage-csd"
}

func addMetadataServer(site Site, v url.Values) string {
	return onNewMachine(site, "make-mds", "-r", cmp.Or(v.Get("folder"), "DIRECTORY"), "-a", v.Get("address")) + "\nsystemctl enable --now pstorage-mdsd"
}

// tierField returns the field for the tier of a chunk server.
func tierField() Field {
	tier, _ := attr.Find("tier") // it is in the table
	return attributeField(tier)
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
