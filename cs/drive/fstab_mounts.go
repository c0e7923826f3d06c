package drive

import (
	"path/filepath"
	"slices"
	"strings"
)

// networkTypes are the file systems that systemd mounts after the network even without _netdev.
var networkTypes = strings.Fields("afs ceph cifs davfs gfs gfs2 glusterfs lustre ncp ncpfs nfs nfs4 ocfs2 orangefs pvfs2 smb3 smbfs sshfs")

// Above returns the mount points of the table that contain a directory, except the root. network
// reports whether systemd counts one of them as a network file system.
func (f Fstab) Above(dir string) (mounts []string, network bool, err error) {
	lines, err := f.lines()
	for _, line := range lines {
		_, at := entry(line)
		at = octalEscape.ReplaceAllStringFunc(at, unescape)
		if !filepath.IsAbs(at) || !strings.HasPrefix(dir+"/", at+"/") {
			continue
		}
		fields := append(strings.Fields(line), "", "")
		mounts = append(mounts, at)
		network = network || slices.Contains(networkTypes, strings.TrimPrefix(fields[2], "fuse.")) ||
			slices.Contains(strings.Split(fields[3], ","), "_netdev")
	}
	return mounts, network, err
}
