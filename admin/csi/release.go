package csi

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// A file system keeps its device busy after the unmount if it is frozen, or if another mount
// namespace has a copy of the mount. These functions ignore errors, because the next use of the
// device reports that it is still busy.

// releaseUnmounted ends a file system that has outlived its mount at the staging path.
func releaseUnmounted(device, staging string) {
	if paths, err := usesOf(device); err != nil || len(paths) > 0 || device == "" {
		return
	}
	for name := range fileSystems {
		if _, err := os.Stat(filepath.Join("/sys/fs", name, filepath.Base(device))); err == nil {
			if !thawUnmounted(device, name, "rw") {
				thawUnmounted(device, name, "ro")
			}
			detachCopies(staging)
		}
	}
}

// thaw undoes an fsfreeze that an interrupted backup hook has left.
func thaw(path string) { thawAt(unix.AT_FDCWD, path) }

func thawAt(directory int, path string) {
	const fiThaw = 0xc0045878 // _IOWR('X', 120, int)
	if fd, err := unix.Openat(directory, path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0); err == nil {
		_ = unix.IoctlSetInt(fd, fiThaw, 0) // fails unless it is frozen
		unix.Close(fd)
	}
}

// thawUnmounted reaches a file system through a mount without a path, which a crash cannot leave
// behind. It reports whether the kernel has accepted the mode, which must be the current one.
func thawUnmounted(device, fsType, mode string) bool {
	config, err := unix.Fsopen(fsType, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return false
	}
	defer unix.Close(config)
	if unix.FsconfigSetString(config, "source", device) != nil || unix.FsconfigSetFlag(config, mode) != nil || unix.FsconfigCreate(config) != nil {
		return false
	}
	if root, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, 0); err == nil {
		thawAt(root, ".")
		unix.Close(root)
	}
	return true
}

// detachCopies unmounts an empty directory in all other mount namespaces, by replacing it. A
// container with a private view of the host's directories has such copies of the driver's mounts.
func detachCopies(path string) {
	if unix.Rmdir(path) == nil {
		_ = os.Mkdir(path, 0o750)
	}
}
