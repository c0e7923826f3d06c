package disk

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// Mount implements FS for ext4 and XFS. Both create a directory in sysfs when they are mounted, and
// sysfs gives each new directory another inode number. A mount ID would not do, because it differs
// between mount namespaces, and systemd creates one for each start of a daemon.
func (OS) Mount(dir string) string {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return ""
	}
	device, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if err != nil {
		return ""
	}
	for _, kind := range []string{"ext4", "xfs"} {
		if unix.Stat(filepath.Join("/sys/fs", kind, filepath.Base(device)), &st) == nil {
			return strconv.FormatUint(st.Ino, 10)
		}
	}
	return ""
}
