package hotplug

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"

	"golang.org/x/sys/unix"

	"pstorage/cs/drive"
)

// release stops the chunk server of a disk that is gone, and unmounts the disk.
func (d *Daemon) release(dir string, log *slog.Logger) {
	for _, folder := range serverFolders {
		server := filepath.Join(dir, folder)
		if err := d.Runner.Stop(server); err != nil {
			log.Error("cannot stop the chunk server; its disk remains mounted", "dir", server, "error", err)
			return
		}
		if !d.Config.owns(dir) {
			continue // the administrator has put it on the list
		}
		if err := d.Cluster.Forget(server); err != nil {
			log.Warn("cannot remove the chunk server from this host's service list", "dir", server, "error", err)
		}
	}
	if err := d.unmount(dir); err != nil {
		log.Error("cannot unmount the disk", "dir", dir, "error", err)
		return
	}
	log.Info("disk released; its chunk server remains in the cluster until you run pstorage disk remove", "dir", dir)
}

// unmount unmounts a disk whose chunk server was stopped. If others still use it, it is detached
// from them, but only if its mount point is immutable. Otherwise they would go on in the file
// system below.
func (d *Daemon) unmount(dir string) error {
	mounted, _, err := drive.MountState(dir)
	if err == nil && mounted {
		err = unix.Unmount(dir, unix.UMOUNT_NOFOLLOW)
	}
	if errors.Is(err, unix.EBUSY) && d.Config.owns(dir) {
		return unix.Unmount(dir, unix.UMOUNT_NOFOLLOW|unix.MNT_DETACH) // the mount point stays in their way
	}
	// Systemd unmounts what it knows to be gone, and may have been faster.
	if err != nil && !errors.Is(err, unix.EINVAL) {
		return fmt.Errorf("umount: %w", err)
	}
	if d.Config.owns(dir) {
		return errors.Join(drive.CloseVolume(context.Background(), filepath.Base(dir)), drive.RemoveMountPoint(dir))
	}
	return nil
}
