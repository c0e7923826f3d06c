package csi

import (
	"cmp"
	"context"
	"maps"
	"slices"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/protobuf/types/known/timestamppb"

	"pstorage/admin"
	"pstorage/admin/views"
)

// CreateSnapshot takes a crash-consistent snapshot, which is ready at once.
func (c *controller) CreateSnapshot(ctx context.Context, r *spec.CreateSnapshotRequest) (*spec.CreateSnapshotResponse, error) {
	labels, err := snapshotLabels(r.GetName(), r.GetParameters())
	if err = cmp.Or(err, required("source volume ID", r.GetSourceVolumeId())); err != nil {
		return nil, err
	}
	id := derivedID("snapshot", r.GetName())
	s, err := c.snapshot(ctx, id)
	if err != nil { // it does not exist, or its data is still being flushed
		s, err = c.takeSnapshot(ctx, r.GetSourceVolumeId(), admin.SnapshotOptions{Name: storedName(r.GetName(), id), UUID: id, Labels: labels})
	}
	if err != nil {
		return nil, err
	}
	if s.Labels[labelSource] != r.GetSourceVolumeId() {
		return nil, admin.Errorf(admin.Exists, "snapshot %s already exists for another volume", s.At())
	}
	described, err := c.describeSnapshot(ctx, s)
	return &spec.CreateSnapshotResponse{Snapshot: described}, err
}

func (c *controller) takeSnapshot(ctx context.Context, volumeID string, o admin.SnapshotOptions) (views.Snapshot, error) {
	v, err := c.volume(ctx, volumeID)
	if err != nil {
		return views.Snapshot{}, err
	}
	maps.Copy(o.Labels, inheritedLabels(v))
	taken, err := c.Admin.TakeSnapshots(admin.IfSame(ctx, v), []string{v.Name}, o)
	if err != nil {
		return views.Snapshot{}, err
	}
	return taken[0], nil
}

// snapshotLabels validates the name and parameters of a snapshot or group, and returns its labels.
func snapshotLabels(name string, parameters map[string]string) (views.Labels, error) {
	labels, rest := splitParameters(parameters)
	if len(rest) > 0 {
		return nil, invalidf("unsupported parameter %q: snapshots have no parameters", slices.Min(slices.Collect(maps.Keys(rest))))
	}
	labels[labelName] = nameLabel(name)
	return labels, checkName(name)
}

// inheritedLabels returns what a snapshot must remember of its volume, which it can outlive.
func inheritedLabels(v views.Volume) views.Labels {
	labels := views.Labels{labelSource: v.UUID}
	if rounded := v.Labels[labelRounded]; rounded != "" {
		labels[labelRounded] = rounded
	}
	if isUnformatted(v.Labels) {
		labels[labelUnformatted] = "true"
	}
	return labels
}

func (c *controller) describeSnapshot(ctx context.Context, s views.Snapshot) (*spec.Snapshot, error) {
	source := s.Labels[labelSource]
	if source == "" { // the driver did not take it
		v, err := c.Admin.Volume(ctx, s.Volume)
		if err != nil && !isNotFound(err) {
			return nil, err
		}
		source = cmp.Or(v.UUID, s.Volume)
	}
	return &spec.Snapshot{SnapshotId: s.UUID, SourceVolumeId: source, SizeBytes: requestedSize(s.Labels, s.Size), CreationTime: timestamppb.New(s.CreatedAt),
		ReadyToUse: true, GroupSnapshotId: s.Labels[admin.GroupLabel]}, nil
}

// DeleteSnapshot deletes a snapshot. Volumes that were restored from it are unaffected.
func (c *controller) DeleteSnapshot(ctx context.Context, r *spec.DeleteSnapshotRequest) (*spec.DeleteSnapshotResponse, error) {
	s, err := c.snapshot(ctx, r.GetSnapshotId())
	switch {
	case isNotFound(err):
		err = nil
	case err == nil && s.Labels[admin.GroupLabel] != "":
		err = invalidf("snapshot %s belongs to group snapshot %s; delete the group instead", s.At(), s.Labels[admin.GroupLabel])
	case err == nil:
		err = c.deleteSnapshot(ctx, s)
	}
	return &spec.DeleteSnapshotResponse{}, err
}

func (c *controller) deleteSnapshot(ctx context.Context, s views.Snapshot) error {
	if err := c.Admin.DeleteSnapshots(ctx, &admin.DeleteSnapshotsPlan{Snapshots: []views.Snapshot{s}, Defer: true}); !isNotFound(err) {
		return err
	}
	return nil
}

// GetSnapshot implements spec.ControllerServer.
func (c *controller) GetSnapshot(ctx context.Context, r *spec.GetSnapshotRequest) (*spec.GetSnapshotResponse, error) {
	s, err := c.snapshot(ctx, r.GetSnapshotId())
	if err != nil {
		return nil, err
	}
	described, err := c.describeSnapshot(ctx, s)
	return &spec.GetSnapshotResponse{Snapshot: described}, err
}

// ListSnapshots lists the snapshots that the driver has taken, or finds any snapshot by its ID.
func (c *controller) ListSnapshots(ctx context.Context, r *spec.ListSnapshotsRequest) (*spec.ListSnapshotsResponse, error) {
	page, err := c.snapshotPage(ctx, r)
	if err != nil && !isNotFound(err) {
		return nil, err
	}
	reply := &spec.ListSnapshotsResponse{NextToken: nextToken(page.Next)}
	for _, s := range page.Items {
		described, err := c.describeSnapshot(ctx, s)
		if err != nil {
			return nil, err
		}
		if source := r.GetSourceVolumeId(); source == "" || source == described.GetSourceVolumeId() {
			reply.Entries = append(reply.Entries, &spec.ListSnapshotsResponse_Entry{Snapshot: described})
		}
	}
	return reply, nil
}

func (c *controller) snapshotPage(ctx context.Context, r *spec.ListSnapshotsRequest) (page admin.Page[views.Snapshot], _ error) {
	filter, err := pageFilter(r, labelName)
	switch source := r.GetSourceVolumeId(); {
	case err != nil:
		return page, err
	case r.GetSnapshotId() != "":
		s, err := c.snapshot(ctx, r.GetSnapshotId())
		if err == nil {
			page.Items = append(page.Items, s)
		}
		return page, err
	case isID(source):
		filter.Labels = []string{labelSource + "=" + source}
	case source != "":
		return page, nil
	}
	return c.Admin.SnapshotPage(ctx, "", filter)
}
