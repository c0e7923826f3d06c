package csi

import (
	"cmp"
	"context"
	"errors"
	"os/exec"

	"golang.org/x/sys/unix"

	"pstorage/admin"
	"pstorage/admin/csi/datapath"
	"pstorage/admin/views"
)

// errCannotGrow is reported as a refusal, because the kubelet starts no pod after any other error
// of an expansion. The driver never grows an unmounted ext4, because that is not journaled.
var errCannotGrow = errors.New("cannot grow the file system")

// canGrowExt4Online reports whether this process has CAP_SYS_RESOURCE.
func canGrowExt4Online() bool {
	var sets [2]unix.CapUserData
	return unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0]) != nil || sets[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0
}

// growMounted grows a mounted file system to the size of its device.
func (n *node) growMounted(device, path string) error {
	available, err := datapath.Size(device)
	if err != nil {
		return err
	}
	f, bytes, err := probe(device)
	switch {
	case err != nil || bytes >= available:
		return err
	case f == xfs:
		_, err = n.run("xfs_growfs", "-d", path)
	default:
		if _, err = n.run("resize2fs", device); err != nil && !canGrowExt4Online() {
			return refusef("%w: %w; growing a mounted ext4 requires CAP_SYS_RESOURCE", errCannotGrow, err)
		}
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return refusef("%w: %w", errCannotGrow, err)
	}
	return err
}

// growFileSystem is growMounted, and records the outcome for the volume's health. The sizes would
// not show it, because a file system can leave the end of its device unused.
func (n *node) growFileSystem(ctx context.Context, device datapath.Device, path string) error {
	failure := n.growMounted(device.Path, path)
	change := admin.LabelChange{Remove: []string{labelNotGrown}}
	if failure != nil {
		change = admin.LabelChange{Set: views.Labels{labelNotGrown: "true"}}
	}
	v, err := n.volume(ctx, device.UUID)
	if err == nil && (v.Labels[labelNotGrown] != "") != (failure != nil) {
		_, err = n.Admin.SetLabels(admin.IfSame(ctx, v), v.Name, change)
	}
	return cmp.Or(failure, err)
}
