package csi

import (
	"errors"
	"slices"
	"strings"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"pstorage/admin/views"
)

// A file system that has failed stays mounted, and only a new mount revives it. Linux has no single
// sign of that state. XFS shuts down. Depending on the kernel's version, ext4 makes its superblock
// read-only, shuts down, or shows the option emergency_ro.

const (
	wasShutDown    = "the file system was shut down after an error"
	becameReadOnly = "the file system became read-only after an error"
)

// mountFailure returns why a mounted file system has failed, or "". It writes nothing.
func mountFailure(m *mountinfo.Info) string {
	options := strings.Split(m.VFSOptions, ",")
	_, err := unix.Getxattr(m.Mountpoint, "user."+DriverName, nil)
	switch isReadOnlyBelow := slices.Contains(options, "ro") && !isReadOnly(m); {
	case errors.Is(err, unix.EIO):
		return wasShutDown
	case isReadOnlyBelow || slices.Contains(options, "emergency_ro"):
		return becameReadOnly
	}
	return ""
}

// deviceFailure is mountFailure for the file system on a device, wherever that is mounted.
func deviceFailure(device string) string {
	number := deviceNumber(device)
	mounts, _ := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return deviceOf(m) != number, false })
	for _, m := range mounts {
		if failure := mountFailure(m); failure != "" {
			return failure
		}
	}
	return ""
}

// stagingFailure returns why the file system of a device must not be published, or "".
func stagingFailure(v views.Volume, device, staging string, writable bool) string {
	m, _ := mountAt(staging)
	if m == nil || !isMountOf(m, device) {
		return ""
	}
	// A write would join those that wait for space, and cannot be interrupted.
	if failure := mountFailure(m); failure != "" || !writable || v.Waiting > 0 {
		return failure
	}
	// ext4 notices an aborted journal only when it starts its next transaction.
	file, err := unix.Open(staging, unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	switch err {
	case nil:
		unix.Close(file)
	case unix.EROFS:
		return becameReadOnly
	case unix.EIO:
		return wasShutDown
	}
	return ""
}

// wantsToWrite reports whether a capability asks for a writable file system.
func wantsToWrite(c *spec.VolumeCapability) bool {
	flags, _ := parseOptions(c.GetMount().GetMountFlags())
	return !isReaderOnly(c) && flags&unix.MS_RDONLY == 0
}
