package drive

import (
	"path/filepath"
	"strings"
)

// Mounted is the type and the options with which a directory is mounted.
type Mounted struct{ Type, Options string }

// Mounts returns the entries of the table by their mount points.
func (f Fstab) Mounts() (map[string]Mounted, error) {
	lines, err := f.lines()
	mounts := map[string]Mounted{}
	for _, line := range lines {
		_, at := entry(line)
		if at = octalEscape.ReplaceAllStringFunc(at, unescape); filepath.IsAbs(at) {
			fields := append(strings.Fields(line), "", "")
			mounts[at] = Mounted{Type: fields[2], Options: fields[3]}
		}
	}
	return mounts, err
}
