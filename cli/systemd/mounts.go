package systemd

import (
	"path/filepath"
	"slices"
	"strings"

	"pstorage/cs/drive"
	"pstorage/internal/smallfile"
)

// networkTypes are the file systems that systemd mounts after the network even without _netdev.
var networkTypes = strings.Fields("afs ceph cifs davfs gfs gfs2 glusterfs lustre ncp ncpfs nfs nfs4 ocfs2 orangefs pvfs2 smb3 smbfs sshfs")

// lateUnits are parts of the names of units that start after the front ends.
var lateUnits = []string{"iscsi", "nvmf-autoconnect", "nvme-discoverd", "remote-fs"}

// unitDirs are the directories of units that no generator wrote.
var unitDirs = []string{"etc/systemd/system", "run/systemd/system", "usr/local/lib/systemd/system", "usr/lib/systemd/system"}

// Mounts are the file systems that systemd mounts, from fstab and from mount units. A generator
// cannot ask systemd, which has not loaded them yet.
type Mounts struct {
	Root  string // of the host's files
	Fstab map[string]drive.Mounted
}

// Above returns the mount points that contain a directory, except the root. late reports whether
// one of them is mounted after the front ends have started, as network file systems are.
func (m Mounts) Above(dir string) (points []string, late bool) {
	for at := filepath.Clean(dir); at != filepath.Dir(at); at = filepath.Dir(at) {
		words := m.unitSettings(at)
		if entry, ok := m.Fstab[at]; ok {
			words = append(append(words, entry.Type), strings.Split(entry.Options, ",")...)
		}
		if len(words) > 0 {
			points, late = append(points, at), late || slices.ContainsFunc(words, isLate)
		}
	}
	return points, late
}

// unitSettings returns the type, the options and the ordering of a mount unit and its drop-ins. The
// ordering is written as in fstab.
func (m Mounts) unitSettings(point string) (words []string) {
	for _, dir := range unitDirs {
		unit := filepath.Join("/", m.Root, dir, escapePath(point)+".mount")
		dropIns, _ := filepath.Glob(strings.ReplaceAll(unit, `\`, `\\`) + ".d/*.conf")
		for _, file := range append(dropIns, unit) {
			text, _ := smallfile.ReadText(file, smallfile.DefaultLimit) // systemd reports a unit that cannot be read
			for line := range strings.Lines(text) {
				key, value, _ := strings.Cut(line, "=")
				switch value = strings.TrimSpace(value); strings.TrimSpace(key) {
				case "Where", "Type", "Options":
					words = append(words, strings.Split(value, ",")...)
				case "After":
					words = append(words, "x-systemd.after="+value)
				}
			}
		}
	}
	return words
}

// isLate reports whether a type or an option orders a mount after the front ends.
func isLate(word string) bool {
	if option, units, _ := strings.Cut(word, "="); option == "x-systemd.after" || option == "x-systemd.requires" {
		return slices.ContainsFunc(lateUnits, func(part string) bool { return strings.Contains(units, part) })
	}
	return word == "_netdev" || slices.Contains(networkTypes, strings.TrimPrefix(word, "fuse."))
}
