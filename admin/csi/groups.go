package csi

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	spec "github.com/container-storage-interface/spec/lib/go/csi"

	"pstorage/admin"
	"pstorage/admin/views"
)

// GroupControllerGetCapabilities implements spec.GroupControllerServer.
func (*controller) GroupControllerGetCapabilities(context.Context, *spec.GroupControllerGetCapabilitiesRequest) (
	*spec.GroupControllerGetCapabilitiesResponse, error) {
	rpc := &spec.GroupControllerServiceCapability_RPC{Type: spec.GroupControllerServiceCapability_RPC_CREATE_DELETE_GET_VOLUME_GROUP_SNAPSHOT}
	return &spec.GroupControllerGetCapabilitiesResponse{
		Capabilities: []*spec.GroupControllerServiceCapability{{Type: &spec.GroupControllerServiceCapability_Rpc{Rpc: rpc}}}}, nil
}

// CreateVolumeGroupSnapshot takes snapshots of several volumes at the same moment. One command of
// the metadata servers creates all of them or none. They share a name, so a second command fails.
func (c *controller) CreateVolumeGroupSnapshot(ctx context.Context, r *spec.CreateVolumeGroupSnapshotRequest) (
	*spec.CreateVolumeGroupSnapshotResponse, error) {
	labels, err := snapshotLabels(r.GetName(), r.GetParameters())
	if err != nil {
		return nil, err
	}
	if len(r.GetSourceVolumeIds()) == 0 {
		return nil, invalidf("at least one source volume ID is required")
	}
	id := derivedID("group", r.GetName())
	sources := slices.Compact(slices.Sorted(slices.Values(r.GetSourceVolumeIds())))
	labels[admin.GroupLabel], labels[labelGroupSize] = id, strconv.Itoa(len(sources))
	members, err := c.groupMembers(ctx, id)
	if err == nil && len(members) == 0 {
		members, err = c.takeGroup(ctx, r.GetSourceVolumeIds(), admin.SnapshotOptions{Name: storedName(r.GetName(), id), Labels: labels})
	}
	if err == nil && isIncomplete(members) {
		err = admin.Errorf(admin.Unavailable, "group snapshot %s is still being created or deleted; try again", r.GetName())
	}
	if err == nil {
		err = c.labelMembers(ctx, members)
	}
	if err != nil {
		return nil, err
	}
	group, err := c.describeGroup(ctx, id, members)
	if err == nil && !sameSet(views.Map(group.GetSnapshots(), (*spec.Snapshot).GetSourceVolumeId), r.GetSourceVolumeIds()) {
		err = admin.Errorf(admin.Exists, "group snapshot %s already exists for other volumes", r.GetName())
	}
	return &spec.CreateVolumeGroupSnapshotResponse{GroupSnapshot: group}, err
}

func (c *controller) takeGroup(ctx context.Context, volumeIDs []string, o admin.SnapshotOptions) ([]views.Snapshot, error) {
	var names []string
	for _, id := range volumeIDs {
		v, err := c.volume(ctx, id)
		if err != nil {
			return nil, err
		}
		names = append(names, v.Name)
	}
	members, err := c.Admin.TakeSnapshots(ctx, names, o)
	if admin.CodeOf(err) == admin.Exists { // an earlier call may still be flushing its data
		if members, _ = c.groupMembers(ctx, o.Labels[admin.GroupLabel]); len(members) == 0 {
			return nil, admin.Errorf(admin.Unavailable, "%v", err)
		}
		return members, nil
	}
	return members, err
}

// isIncomplete reports whether members are missing. Each is listed only once its data is flushed.
// A group without a recorded size counts as complete.
func isIncomplete(members []views.Snapshot) bool {
	return slices.ContainsFunc(members, func(s views.Snapshot) bool {
		size, _ := strconv.Atoi(s.Labels[labelGroupSize])
		return len(members) < size
	})
}

// labelMembers adds the labels that differ between the members, which one command cannot set.
func (c *controller) labelMembers(ctx context.Context, members []views.Snapshot) error {
	for i, s := range members {
		if s.Labels[labelSource] != "" {
			continue
		}
		v, err := c.Admin.Volume(ctx, s.Volume)
		if err != nil {
			return err
		}
		labeled, err := c.Admin.SetLabels(ctx, s.UUID, admin.LabelChange{Set: inheritedLabels(v)})
		if err != nil {
			return err
		}
		members[i] = *labeled.Snapshot
	}
	return nil
}

func (c *controller) groupMembers(ctx context.Context, id string) ([]views.Snapshot, error) {
	if err := required("group snapshot ID", id); err != nil || !isID(id) {
		return nil, err
	}
	page, err := c.Admin.SnapshotPage(ctx, "", admin.Filter{Labels: []string{admin.GroupLabel + "=" + id}})
	return page.Items, err
}

func (c *controller) describeGroup(ctx context.Context, id string, members []views.Snapshot) (*spec.VolumeGroupSnapshot, error) {
	group := &spec.VolumeGroupSnapshot{GroupSnapshotId: id, ReadyToUse: !isIncomplete(members)}
	slices.SortFunc(members, func(a, b views.Snapshot) int { return cmp.Compare(a.Volume, b.Volume) })
	for _, s := range members {
		described, err := c.describeSnapshot(ctx, s)
		if err != nil {
			return nil, err
		}
		group.Snapshots, group.CreationTime = append(group.Snapshots, described), described.GetCreationTime()
	}
	return group, nil
}

// GetVolumeGroupSnapshot implements spec.GroupControllerServer.
func (c *controller) GetVolumeGroupSnapshot(ctx context.Context, r *spec.GetVolumeGroupSnapshotRequest) (*spec.GetVolumeGroupSnapshotResponse, error) {
	members, err := c.groupMembers(ctx, r.GetGroupSnapshotId())
	switch {
	case err != nil:
		return nil, err
	case len(members) == 0:
		return nil, admin.Errorf(admin.NotFound, "group snapshot %q does not exist", r.GetGroupSnapshotId())
	case len(r.GetSnapshotIds()) > 0 && !sameSet(views.Map(members, func(s views.Snapshot) string { return s.UUID }), r.GetSnapshotIds()):
		return nil, invalidf("the snapshot IDs are not those of group snapshot %s", r.GetGroupSnapshotId())
	}
	group, err := c.describeGroup(ctx, r.GetGroupSnapshotId(), members)
	return &spec.GetVolumeGroupSnapshotResponse{GroupSnapshot: group}, err
}

// DeleteVolumeGroupSnapshot deletes the snapshots of a group. After an interruption, the request
// may name snapshots that no longer exist.
func (c *controller) DeleteVolumeGroupSnapshot(ctx context.Context, r *spec.DeleteVolumeGroupSnapshotRequest) (
	*spec.DeleteVolumeGroupSnapshotResponse, error) {
	members, err := c.groupMembers(ctx, r.GetGroupSnapshotId())
	for _, s := range members {
		if ids := r.GetSnapshotIds(); len(ids) > 0 && !slices.Contains(ids, s.UUID) {
			return nil, invalidf("snapshot %s belongs to group snapshot %s, but is missing from the request", s.UUID, r.GetGroupSnapshotId())
		}
	}
	for _, s := range members {
		if err == nil {
			err = c.deleteSnapshot(ctx, s)
		}
	}
	return &spec.DeleteVolumeGroupSnapshotResponse{}, err
}

func sameSet(a, b []string) bool {
	return slices.Equal(slices.Compact(slices.Sorted(slices.Values(a))), slices.Compact(slices.Sorted(slices.Values(b))))
}
