package disk

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Mount implements FS for ext4, XFS and Btrfs. They create a directory in sysfs when they are
// mounted, and sysfs gives each new directory another inode number. A mount ID would not do,
// because it differs between mount namespaces, and systemd creates one for each start of a daemon.
func (OS) Mount(dir string) string {
	for _, path := range sysfsDirectories(dir) {
		var st unix.Stat_t
		if unix.Stat(filepath.Join("/sys/fs", path), &st) == nil {
			return strconv.FormatUint(st.Ino, 10)
		}
	}
	return ""
}

// sysfsDirectories returns the paths below /sys/fs that the file system of dir may have created.
func sysfsDirectories(dir string) []string {
	if id := btrfsID(dir); id != "" {
		return []string{filepath.Join("btrfs", id, "allocation")}
	}
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return nil
	}
	device, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if err != nil {
		return nil
	}
	return []string{filepath.Join("ext4", filepath.Base(device)), filepath.Join("xfs", filepath.Base(device))}
}

// btrfsID returns the UUID of a Btrfs file system, which has no device number of a block device.
// It is empty for other file systems.
func btrfsID(dir string) string {
	const fsInfo = 0x8400941f // BTRFS_IOC_FS_INFO in linux/btrfs.h
	f, err := os.Open(dir)
	if err != nil {
		return ""
	}
	defer f.Close()
	var info struct {
		_  [2]uint64
		id [16]byte
		_  [992]byte
	}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), fsInfo, uintptr(unsafe.Pointer(&info))); errno != 0 {
		return ""
	}
	return fmt.Sprintf("%x-%x-%x-%x-%x", info.id[:4], info.id[4:6], info.id[6:8], info.id[8:10], info.id[10:])
}
