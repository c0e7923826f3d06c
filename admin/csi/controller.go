package csi

import (
	"cmp"
	"context"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/size"
	"pstorage/admin/views"
)

// controller is the controller, group controller and snapshot metadata service.
type controller struct {
	spec.UnimplementedControllerServer
	spec.UnimplementedGroupControllerServer
	spec.UnimplementedSnapshotMetadataServer
	Config
}

var controllerCapabilities = []spec.ControllerServiceCapability_RPC_Type{
	spec.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME,
	spec.ControllerServiceCapability_RPC_CLONE_VOLUME,
	spec.ControllerServiceCapability_RPC_EXPAND_VOLUME,
	spec.ControllerServiceCapability_RPC_MODIFY_VOLUME,
	spec.ControllerServiceCapability_RPC_GET_VOLUME,
	spec.ControllerServiceCapability_RPC_LIST_VOLUMES,
	spec.ControllerServiceCapability_RPC_LIST_VOLUMES_PUBLISHED_NODES,
	spec.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME,
	spec.ControllerServiceCapability_RPC_PUBLISH_READONLY,
	spec.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	spec.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT,
	spec.ControllerServiceCapability_RPC_GET_SNAPSHOT,
	spec.ControllerServiceCapability_RPC_LIST_SNAPSHOTS,
	spec.ControllerServiceCapability_RPC_GET_CAPACITY,
	spec.ControllerServiceCapability_RPC_GET_VOLUME_HEALTH,
	spec.ControllerServiceCapability_RPC_LIST_VOLUME_HEALTH,
}

// ControllerGetCapabilities implements spec.ControllerServer.
func (*controller) ControllerGetCapabilities(context.Context, *spec.ControllerGetCapabilitiesRequest) (*spec.ControllerGetCapabilitiesResponse, error) {
	reply := &spec.ControllerGetCapabilitiesResponse{}
	for _, t := range controllerCapabilities {
		reply.Capabilities = append(reply.Capabilities,
			&spec.ControllerServiceCapability{Type: &spec.ControllerServiceCapability_Rpc{Rpc: &spec.ControllerServiceCapability_RPC{Type: t}}})
	}
	return reply, nil
}

// DeleteVolume deletes a volume that is not published. Its snapshots and clones are unaffected.
func (c *controller) DeleteVolume(ctx context.Context, r *spec.DeleteVolumeRequest) (*spec.DeleteVolumeResponse, error) {
	if err := c.deleteVolume(ctx, r.GetVolumeId()); err != nil {
		if _, lookup := c.volume(ctx, r.GetVolumeId()); !isNotFound(lookup) {
			return nil, retryIfRenamed(err)
		}
	}
	return &spec.DeleteVolumeResponse{}, nil
}

func (c *controller) deleteVolume(ctx context.Context, id string) error {
	v, err := c.volume(ctx, id)
	if err != nil {
		return err
	}
	plan, err := c.Admin.PlanRemoveVolume(ctx, v.Name)
	if err != nil {
		return err
	}
	if plan.Volume.UUID != id {
		return admin.Errorf(admin.NotFound, "%s was replaced by another volume", v.Name)
	}
	attachments, err := c.Admin.Attachments(ctx, v.Name, "")
	if err != nil {
		return err
	}
	if nodes := publishedNodes(attachments); len(nodes) > 0 {
		return refusef("%s is in use: it is still published to node %s", v.Name, nodes[0])
	}
	plan.KeepSnapshots = true
	return c.Admin.RemoveVolume(ctx, plan)
}

// retryIfRenamed converts the error of an operation on a volume that still exists. The caller
// would take NOT_FOUND to mean that there is nothing left to do.
func retryIfRenamed(err error) error {
	if isNotFound(err) {
		return admin.Errorf(admin.Unavailable, "the volume changed during the call: %v", err)
	}
	return err
}

// ControllerExpandVolume enlarges a volume, whether or not it is in use.
func (c *controller) ControllerExpandVolume(ctx context.Context, r *spec.ControllerExpandVolumeRequest) (*spec.ControllerExpandVolumeResponse, error) {
	if r.GetCapacityRange() == nil {
		return nil, invalidf("the capacity range is required")
	}
	v, err := c.volume(ctx, r.GetVolumeId())
	if err != nil {
		return nil, err
	}
	if limit := r.GetCapacityRange().GetLimitBytes(); limit > 0 && int64(v.Size) > limit {
		return nil, status.Errorf(codes.OutOfRange, "%s has %s and cannot shrink", v.Name, size.Format(v.Size))
	}
	if int64(v.Size) < r.GetCapacityRange().GetRequiredBytes() {
		bytes, err := chooseSize(r.GetCapacityRange(), 0, 0)
		if err != nil {
			return nil, err
		}
		if v, err = c.Admin.ResizeVolume(admin.IfSame(ctx, v), v.Name, uint64(bytes)); err != nil {
			return nil, explainQuota(err)
		}
	}
	if rounded := roundedLabel(r.GetCapacityRange().GetRequiredBytes(), int64(v.Size)); rounded != "" && requestedSize(v.Labels, v.Size) == int64(v.Size) {
		if _, err := c.Admin.SetLabels(admin.IfSame(ctx, v), v.Name, admin.LabelChange{Set: views.Labels{labelRounded: rounded}}); err != nil {
			return nil, err
		}
	}
	// Raw block volumes need the node too, so that the call ends only when the device has grown.
	return &spec.ControllerExpandVolumeResponse{CapacityBytes: int64(v.Size), NodeExpansionRequired: true}, nil
}

// ControllerModifyVolume changes the replicas, tier, failure domain or I/O limits of a volume.
func (c *controller) ControllerModifyVolume(ctx context.Context, r *spec.ControllerModifyVolumeRequest) (*spec.ControllerModifyVolumeResponse, error) {
	v, err := c.volume(ctx, r.GetVolumeId())
	if err != nil {
		return nil, err
	}
	changes, err := parseMutable(r.GetMutableParameters())
	if err == nil && len(changes.Values) > 0 {
		_, err = c.Admin.SetAttributes(admin.IfSame(ctx, v), v.Name, changes)
	}
	return &spec.ControllerModifyVolumeResponse{}, err
}

// ValidateVolumeCapabilities implements spec.ControllerServer.
func (c *controller) ValidateVolumeCapabilities(ctx context.Context, r *spec.ValidateVolumeCapabilitiesRequest) (
	*spec.ValidateVolumeCapabilitiesResponse, error) {
	if len(r.GetVolumeCapabilities()) == 0 {
		return nil, checkCapability(nil)
	}
	if _, err := c.volume(ctx, r.GetVolumeId()); err != nil {
		return nil, err
	}
	_, err := parseClass(r.GetParameters(), r.GetMutableParameters())
	if err = cmp.Or(checkCapabilities(r.GetVolumeCapabilities()), err); err != nil {
		return &spec.ValidateVolumeCapabilitiesResponse{Message: err.Error()}, nil
	}
	return &spec.ValidateVolumeCapabilitiesResponse{Confirmed: &spec.ValidateVolumeCapabilitiesResponse_Confirmed{
		VolumeCapabilities: r.GetVolumeCapabilities(), VolumeContext: r.GetVolumeContext(),
		Parameters: r.GetParameters(), MutableParameters: r.GetMutableParameters()}}, nil
}

// ControllerGetVolume implements spec.ControllerServer.
func (c *controller) ControllerGetVolume(ctx context.Context, r *spec.ControllerGetVolumeRequest) (*spec.ControllerGetVolumeResponse, error) {
	v, err := c.volume(ctx, r.GetVolumeId())
	if err != nil {
		return nil, err
	}
	attachments, err := c.Admin.Attachments(ctx, v.Name, "")
	if err != nil {
		return nil, err
	}
	nodes, err := c.runningNodes(ctx)
	return &spec.ControllerGetVolumeResponse{Volume: describeVolume(v),
		Status: &spec.ControllerGetVolumeResponse_VolumeStatus{PublishedNodeIds: nodes.published(attachments)}}, err
}

// ListVolumes lists the volumes that the driver has created, in all directories.
func (c *controller) ListVolumes(ctx context.Context, r *spec.ListVolumesRequest) (*spec.ListVolumesResponse, error) {
	page, err := c.volumePage(ctx, r)
	if err != nil {
		return nil, err
	}
	attachments, err := c.Admin.Attachments(ctx, "", "")
	if err != nil {
		return nil, err
	}
	nodes, err := c.runningNodes(ctx)
	if err != nil {
		return nil, err
	}
	byVolume := map[string][]views.Attachment{}
	for _, a := range attachments {
		byVolume[a.Volume] = append(byVolume[a.Volume], a)
	}
	reply := &spec.ListVolumesResponse{NextToken: nextToken(page.Next)}
	for _, v := range page.Items {
		reply.Entries = append(reply.Entries, &spec.ListVolumesResponse_Entry{Volume: describeVolume(v),
			Status: &spec.ListVolumesResponse_VolumeStatus{PublishedNodeIds: nodes.published(byVolume[v.Name])}})
	}
	return reply, nil
}

func (c *controller) volumePage(ctx context.Context, r pageRequest) (admin.Page[views.Volume], error) {
	filter, err := pageFilter(r, labelName)
	if err != nil {
		return admin.Page[views.Volume]{}, err
	}
	return c.Admin.VolumePage(ctx, "/", admin.ListOptions{Filter: filter, Recursive: true})
}

func describeVolume(v views.Volume) *spec.Volume {
	return &spec.Volume{VolumeId: v.UUID, CapacityBytes: int64(v.Size)}
}
