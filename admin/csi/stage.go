package csi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"

	"pstorage/admin"
	"pstorage/admin/csi/datapath"
	"pstorage/admin/views"
)

// NodeStageVolume maps a volume. Unless it is a raw block volume, the call also formats it if it is
// new, mounts it, and grows its file system to the size of the volume.
func (n *node) NodeStageVolume(ctx context.Context, r *spec.NodeStageVolumeRequest) (*spec.NodeStageVolumeResponse, error) {
	capability, staging := r.GetVolumeCapability(), r.GetStagingTargetPath()
	if err := cmp.Or(required("staging target path", staging), checkCapability(capability)); err != nil {
		return nil, err
	}
	device, wasMapped, err := n.stage(ctx, r.GetVolumeId(), staging, capability)
	if err == nil && isIdle(device, staging) && !isReadOnlyAt(staging) {
		err = n.growFileSystem(ctx, device, staging)
	}
	if errors.Is(err, errCannotGrow) { // the data must stay accessible
		n.Logger.Warn("the file system is smaller than its volume", "volume", device.Name, "error", err)
		err = nil
	}
	// A kubelet does not unstage a volume whose staging has failed.
	if err != nil && !wasMapped && device.Path != "" {
		if undo := n.unstage(ctx, device.UUID, staging); undo != nil {
			n.Logger.Warn("cannot unmap a volume after its staging has failed", "volume", device.Name, "error", undo)
		}
	}
	return &spec.NodeStageVolumeResponse{}, err
}

// stage performs the steps of staging that are not done yet. wasMapped reports that the volume
// already had a device.
func (n *node) stage(ctx context.Context, id, staging string, capability *spec.VolumeCapability) (device datapath.Device, wasMapped bool, _ error) {
	v, err := n.volume(ctx, id)
	if err == nil {
		device, wasMapped, err = n.mapVolume(ctx, v, staging, capability)
	}
	if err == nil {
		err = n.stageDevice(ctx, v, device, staging, capability)
	}
	return device, wasMapped, err
}

// stageDevice makes a mapped volume ready for publishing.
func (n *node) stageDevice(ctx context.Context, v views.Volume, device datapath.Device, staging string, capability *spec.VolumeCapability) error {
	if err := checkPlacement(v); err != nil && !device.ReadOnly {
		return err
	}
	if capability.GetBlock() != nil {
		if device.ReadOnly {
			return nil
		}
		return n.markUsed(ctx, v)
	}
	wanted := capability.GetMount().GetFsType()
	switch m, err := mountAt(staging); {
	case err != nil:
		return err
	case m == nil:
		return n.mountVolume(ctx, v, device, staging, capability)
	case !isMountOf(m, device.Path) || wanted != "" && wanted != m.FSType:
		return admin.Errorf(admin.Exists, "%s is already a mount of %s with type %s", staging, m.Source, m.FSType)
	}
	return nil
}

// attachment returns the device that this node's current attachment entitles it to.
func (n *node) attachment(ctx context.Context, v views.Volume) (datapath.Request, error) {
	records, err := n.Admin.Attachments(ctx, v.Name, "")
	r, attached := datapath.EntitlementAmong(records, v)
	if err != nil || attached {
		return r, err
	}
	if slices.Contains(publishedNodes(records), n.NodeID) {
		return r, refusef("%s is still published to another host that had the node ID %s; stop its driver and data path, and publish the volume again",
			v.Name, n.NodeID)
	}
	return r, refusef("%s is not published to node %s", v.Name, n.NodeID)
}

// mapVolume returns a working device with the size of the volume. It replaces a defective one,
// provided that no container still uses it.
func (n *node) mapVolume(ctx context.Context, v views.Volume, staging string, capability *spec.VolumeCapability) (_ datapath.Device, wasMapped bool, _ error) {
	wanted, err := n.attachment(ctx, v)
	if err != nil {
		return datapath.Device{}, false, err
	}
	old, err := n.DataPath.Device(ctx, v.UUID)
	wasMapped = !isNotFound(err)
	wanted.Overlay = wanted.ReadOnly && capability.GetMount() != nil
	if wanted.Overlay && old.SameAttachment(wanted) && isMountedAt(staging, old.Path) {
		wanted = old.Request // an older version may have mounted it without an overlay
	}
	idle := isIdle(old, staging)
	if idle { // no pod is left to thaw it
		thaw(staging)
	}
	var defect string
	if err == nil {
		if defect = deviceDefect(old, wanted); defect == "" {
			defect = stagingFailure(v, old.Path, staging, idle && !old.ReadOnly && wantsToWrite(capability))
		}
	}
	isCurrent := err == nil && defect == ""
	if defect != "" {
		if err = checkUnpublished(old, staging); err == nil {
			n.Logger.Warn("replacing a device", "volume", v.Name, "device", old.Path, "reason", defect)
			err = n.unstage(ctx, v.UUID, staging)
		}
		if err != nil {
			err = fmt.Errorf("cannot replace %s (%s); stop the containers that use it: %w", old.Path, defect, err)
		}
	}
	if err != nil && !isNotFound(err) {
		return datapath.Device{}, wasMapped, err
	}
	device, err := n.DataPath.Map(ctx, wanted)
	if err != nil {
		return device, wasMapped, fmt.Errorf("cannot map %s on node %s: %w", v.Name, n.NodeID, err)
	}
	if !isCurrent {
		if err := n.checkUnreachable(ctx, device); err != nil {
			return device, wasMapped, err
		}
	}
	return device, wasMapped, n.DataPath.Grow(ctx, v.UUID, int64(v.Size))
}

// isIdle reports whether a file system is staged and has no pod. Staging writes to no other,
// because a pod may have frozen it. The call would hang, and block those that release the volume.
func isIdle(device datapath.Device, staging string) bool {
	return isMountedAt(staging, device.Path) && checkUnpublished(device, staging) == nil
}

// deviceDefect returns why a device does not satisfy a request, or "".
func deviceDefect(d datapath.Device, wanted datapath.Request) string {
	switch {
	case d.Failure != "":
		return d.Failure
	case !d.SameAttachment(wanted):
		return "this node was fenced"
	case d.Overlay != wanted.Overlay:
		return "it was mapped for another access type"
	}
	return ""
}

// checkUnreachable unmaps a new device if a container can already open it. The kernel reuses the
// number of a fenced device that no process has open, even while that device is still published.
func (n *node) checkUnreachable(ctx context.Context, device datapath.Device) error {
	paths, err := usesOf(device.Path)
	if err == nil && len(paths) > 0 {
		err = refusef("cannot map %s: %s is still published at %s for an earlier volume; stop that container", device.Name, device.Path, paths[0])
	}
	if err != nil {
		return errors.Join(err, n.DataPath.Unmap(ctx, device.UUID))
	}
	return nil
}

func (n *node) mountVolume(ctx context.Context, v views.Volume, device datapath.Device, staging string, capability *spec.VolumeCapability) error {
	wanted := capability.GetMount().GetFsType()
	if err := n.formatIfNew(ctx, v, device, fileSystems[cmp.Or(wanted, defaultFileSystem)]); err != nil {
		return err
	}
	f, _, err := probe(device.Path)
	switch {
	case err != nil:
		return fmt.Errorf("cannot read %s: %w", v.Name, err)
	case f == nil:
		return refusef("%s contains neither ext4 nor XFS, and is not formatted because it may contain other data", v.Name)
	case wanted != "" && wanted != f.name:
		return refusef("%s contains %s, but %s was requested", v.Name, f.name, wanted)
	}
	readOnly := device.ReadOnly || isReaderOnly(capability)
	defer n.borrowReserve(ctx, device)()
	releaseUnmounted(device.Path, staging)
	if !readOnly {
		if err := n.check(f, device.Path); err != nil {
			return fmt.Errorf("cannot check %s: %w", v.Name, err)
		}
	}
	if err := os.MkdirAll(staging, 0o750); err != nil {
		return err
	}
	// The kernel also replays the journal for a read-only mount, or fails if the device is read-only.
	switch err := mount(device.Path, staging, f.name, f.options(capability.GetMount().GetMountFlags(), readOnly)); {
	case errors.Is(err, unix.EROFS) && device.ReadOnly && !device.Overlay:
		return refusef("cannot mount %s: its journal must be replayed, which the data path on node %s is too old for; upgrade the data path", v.Name, n.NodeID)
	case device.Overlay && (errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EIO)):
		return fmt.Errorf("cannot mount %s (%s on %s): %w; check that /var/lib/pstorage on node %s has free space to replay the journal, "+
			"and check the node's kernel log", v.Name, f.name, device.Path, err, n.NodeID)
	case err != nil:
		return fmt.Errorf("cannot mount %s (%s on %s): %w; check the mount options and the node's kernel log", v.Name, f.name, device.Path, err)
	}
	// The kernel reuses a failed file system for as long as any mount namespace has it.
	if failure := stagingFailure(v, device.Path, staging, !readOnly && wantsToWrite(capability)); failure != "" {
		return errors.Join(refusef("cannot mount %s: %s; stop the processes that still use %s", v.Name, failure, device.Path), unmount(staging))
	}
	return nil
}

// NodeUnstageVolume unmounts and unmaps a volume, also on a node that was fenced.
func (n *node) NodeUnstageVolume(ctx context.Context, r *spec.NodeUnstageVolumeRequest) (*spec.NodeUnstageVolumeResponse, error) {
	if err := cmp.Or(required("volume ID", r.GetVolumeId()), required("staging target path", r.GetStagingTargetPath())); err != nil {
		return nil, err
	}
	return &spec.NodeUnstageVolumeResponse{}, n.unstage(ctx, r.GetVolumeId(), r.GetStagingTargetPath())
}

func (n *node) unstage(ctx context.Context, id, staging string) error {
	device, err := n.DataPath.Device(ctx, id)
	if isNotFound(err) {
		return nil
	} else if err != nil {
		return err
	}
	m, err := mountAt(staging)
	if m != nil && isMountOf(m, device.Path) {
		defer n.borrowReserve(ctx, device)()
		thaw(staging)
		err = unmount(staging)
	}
	if err == nil {
		err = n.removeView(device.Path)
	}
	if err != nil {
		return err
	}
	if err = n.DataPath.Unmap(ctx, id); isRefused(err) {
		defer n.borrowReserve(ctx, device)()
		releaseUnmounted(device.Path, staging)
		err = n.DataPath.Unmap(ctx, id)
	}
	return err
}

// mountLoan is how much a mount or unmount may write in a full cluster. XFS writes 2 MiB of its log
// at each mount.
const mountLoan = 8 << 20

// borrowReserve lets a file system write its journal in a full cluster, until end is called.
// Without the loan, the writes wait for space, so errors are ignored.
func (n *node) borrowReserve(ctx context.Context, device datapath.Device) (end func()) {
	_ = n.DataPath.LendReserve(ctx, device.UUID, mountLoan)
	return func() { _ = n.DataPath.LendReserve(context.WithoutCancel(ctx), device.UUID, 0) }
}
