package advice

import (
	"os"
	"path/filepath"
	"slices"
)

// HardDisks returns the rotating disks below a device or a directory, which need not exist yet.
func (h Host) HardDisks(path string) []string {
	path, _ = filepath.Abs(path) // without a working directory, nothing is found
	for _, err := os.Stat(path); err != nil && filepath.Dir(path) != path; _, err = os.Stat(path) {
		path = filepath.Dir(path)
	}
	return slices.DeleteFunc(slices.Clone(h.disks(path)), func(disk string) bool { return !h.rotates(disk) })
}

// SharedHardDisk returns a rotating disk that holds both a path and one of the others, or "". A
// metadata server there would wait for the seeks of a chunk server at every flush.
func (h Host) SharedHardDisk(path string, others []string) string {
	for _, disk := range h.HardDisks(path) {
		if slices.ContainsFunc(others, func(other string) bool { return slices.Contains(h.HardDisks(other), disk) }) {
			return disk
		}
	}
	return ""
}
