package csi

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/csi/datapath"
	"pstorage/admin/size"
)

// node is the node service.
type node struct {
	spec.UnimplementedNodeServer
	Config
}

var nodeCapabilities = []spec.NodeServiceCapability_RPC_Type{
	spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME,
	spec.NodeServiceCapability_RPC_GET_VOLUME_STATS,
	spec.NodeServiceCapability_RPC_EXPAND_VOLUME,
	spec.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	spec.NodeServiceCapability_RPC_GET_VOLUME_HEALTH,
	spec.NodeServiceCapability_RPC_GET_STORAGE_HEALTH,
}

// NodeGetCapabilities implements spec.NodeServer.
func (*node) NodeGetCapabilities(context.Context, *spec.NodeGetCapabilitiesRequest) (*spec.NodeGetCapabilitiesResponse, error) {
	reply := &spec.NodeGetCapabilitiesResponse{}
	for _, t := range nodeCapabilities {
		reply.Capabilities = append(reply.Capabilities,
			&spec.NodeServiceCapability{Type: &spec.NodeServiceCapability_Rpc{Rpc: &spec.NodeServiceCapability_RPC{Type: t}}})
	}
	return reply, nil
}

// NodeGetInfo implements spec.NodeServer.
func (n *node) NodeGetInfo(context.Context, *spec.NodeGetInfoRequest) (*spec.NodeGetInfoResponse, error) {
	return &spec.NodeGetInfoResponse{NodeId: n.NodeID}, nil
}

// NodePublishVolume binds a staged volume to the path at which a container uses it.
func (n *node) NodePublishVolume(ctx context.Context, r *spec.NodePublishVolumeRequest) (*spec.NodePublishVolumeResponse, error) {
	capability, staging, target := r.GetVolumeCapability(), r.GetStagingTargetPath(), r.GetTargetPath()
	if err := cmp.Or(required("volume ID", r.GetVolumeId()), required("target path", target), checkCapability(capability)); err != nil {
		return nil, err
	}
	if staging == "" {
		return nil, refusef("the staging target path is required")
	}
	// A node that was fenced may still regard the volume as staged.
	device, _, err := n.stage(ctx, r.GetVolumeId(), staging, capability)
	if err != nil {
		return nil, err
	}
	// A repeated call adds no pod, whatever the kubelet has bound since. Its mount is checked below.
	if m, _ := mountAt(target); m == nil && capability.GetAccessMode().GetMode() == spec.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER {
		if err := checkUnpublished(device, staging); err != nil {
			return nil, err
		}
	}
	readOnly := r.GetReadonly() || isReaderOnly(capability) || device.ReadOnly
	if capability.GetBlock() == nil {
		return &spec.NodePublishVolumeResponse{}, publishFileSystem(device.Path, staging, target, readOnly)
	}
	source := device.Path
	if readOnly && !device.ReadOnly {
		if source, err = n.readOnlyView(device.Path); err != nil {
			return nil, err
		}
	}
	return &spec.NodePublishVolumeResponse{}, publishDevice(source, target)
}

// checkUnpublished fails if a device is mounted or bound anywhere but at its staging path.
func checkUnpublished(device datapath.Device, staging string) error {
	paths, err := usesOf(device.Path, staging)
	if err == nil && len(paths) > 0 {
		return refusef("%s is still in use at %s", device.Name, paths[0])
	}
	return err
}

func publishFileSystem(device, staging, target string, readOnly bool) error {
	switch m, err := mountAt(target); {
	case err != nil:
		return err
	case m == nil:
	case !isMountOf(m, device) || readOnly && !isReadOnly(m) || !readOnly && isReadOnly(m) && !isReadOnlyAt(staging):
		return admin.Errorf(admin.Exists, "%s is already a mount of another volume, or has another access mode", target)
	default:
		return nil
	}
	if err := os.MkdirAll(target, 0o750); err != nil {
		return err
	}
	return bind(staging, target, readOnly)
}

func publishDevice(device, target string) error {
	switch m, err := mountAt(target); {
	case err != nil:
		return err
	case m == nil:
	case !isNodeOf(target, device):
		return admin.Errorf(admin.Exists, "%s is already a mount of another volume, or has another access mode", target)
	default:
		return nil
	}
	if err := unix.Mknod(target, unix.S_IFREG|0o600, 0); err != nil && !errors.Is(err, fs.ErrExist) {
		return &fs.PathError{Op: "create", Path: target, Err: err}
	}
	return bind(device, target, false)
}

// NodeUnpublishVolume works without the cluster and the data path.
func (n *node) NodeUnpublishVolume(_ context.Context, r *spec.NodeUnpublishVolumeRequest) (*spec.NodeUnpublishVolumeResponse, error) {
	if err := cmp.Or(required("volume ID", r.GetVolumeId()), required("target path", r.GetTargetPath())); err != nil {
		return nil, err
	}
	if err := unmount(r.GetTargetPath()); err != nil {
		return nil, err
	}
	if err := os.Remove(r.GetTargetPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return &spec.NodeUnpublishVolumeResponse{}, nil
}

// deviceAt returns the device of a volume that is staged or published at a path. mounted reports
// whether the path is a file system rather than the device itself.
func (n *node) deviceAt(ctx context.Context, id, path string) (device datapath.Device, mounted bool, err error) {
	if err := cmp.Or(required("volume ID", id), required("volume path", path)); err != nil {
		return device, false, err
	}
	if device, err = n.DataPath.Device(ctx, id); err != nil {
		return device, false, err
	}
	m, err := mountAt(path)
	switch {
	case err != nil:
		return device, false, err
	case m != nil && isMountOf(m, device.Path):
		return device, true, nil
	case isNodeOf(path, device.Path) || isNodeOf(path, findView(device.Path)):
		return device, false, nil
	}
	return device, false, admin.Errorf(admin.NotFound, "%s is not published at %s", device.Name, path)
}

// NodeGetVolumeStats reports the usage of a file system, or the size of a raw block volume.
func (n *node) NodeGetVolumeStats(ctx context.Context, r *spec.NodeGetVolumeStatsRequest) (*spec.NodeGetVolumeStatsResponse, error) {
	device, mounted, err := n.deviceAt(ctx, r.GetVolumeId(), r.GetVolumePath())
	if err != nil {
		return nil, err
	}
	if !mounted {
		bytes, err := datapath.Size(device.Path)
		return &spec.NodeGetVolumeStatsResponse{Usage: []*spec.VolumeUsage{{Unit: spec.VolumeUsage_BYTES, Total: bytes}}}, err
	}
	var s unix.Statfs_t
	if err := unix.Statfs(r.GetVolumePath(), &s); err != nil {
		return nil, &fs.PathError{Op: "statfs", Path: r.GetVolumePath(), Err: err}
	}
	unit := int64(s.Bsize)
	return &spec.NodeGetVolumeStatsResponse{Usage: []*spec.VolumeUsage{
		{Unit: spec.VolumeUsage_BYTES, Total: int64(s.Blocks) * unit, Available: int64(s.Bavail) * unit, Used: int64(s.Blocks-s.Bfree) * unit},
		{Unit: spec.VolumeUsage_INODES, Total: int64(s.Files), Available: int64(s.Ffree), Used: int64(s.Files - s.Ffree)},
	}}, nil
}

// NodeExpandVolume grows the device, and its file system, to the size of the volume.
func (n *node) NodeExpandVolume(ctx context.Context, r *spec.NodeExpandVolumeRequest) (*spec.NodeExpandVolumeResponse, error) {
	path := r.GetVolumePath()
	device, mounted, err := n.deviceAt(ctx, r.GetVolumeId(), path)
	// A raw block volume leaves nothing at its staging path.
	if isStaged := device.Path != "" && r.GetVolumeCapability().GetBlock() != nil; err != nil && (!isStaged || !isNotFound(err)) {
		return nil, err
	}
	v, err := n.volume(ctx, r.GetVolumeId())
	if err != nil {
		return nil, err
	}
	if !inRange(r.GetCapacityRange(), int64(v.Size)) {
		return nil, status.Errorf(codes.OutOfRange, "%s has %s, which is outside the requested range", v.Name, size.Format(v.Size))
	}
	if err := n.DataPath.Grow(ctx, v.UUID, int64(v.Size)); err != nil {
		return nil, err
	}
	switch {
	case !mounted:
		err = n.growView(device.Path)
	case device.ReadOnly: // the next writer grows the file system
	case isMountedAt(r.GetStagingTargetPath(), device.Path):
		err = n.growFileSystem(ctx, device, r.GetStagingTargetPath()) // the other path may be read-only
	default:
		err = n.growFileSystem(ctx, device, path)
	}
	return &spec.NodeExpandVolumeResponse{CapacityBytes: int64(v.Size)}, err
}
