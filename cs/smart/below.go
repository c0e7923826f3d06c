package smart

import (
	"path/filepath"
	"slices"
)

// Below returns the directories in sysfs of the devices that have a path's file system, and the
// names of the whole disks that these are made of. Both are empty if the path is on no block
// device.
func Below(path string) (devices, disks []string) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, nil
	}
	number, err := deviceOf(path)
	if err != nil {
		return nil, nil
	}
	for _, link := range system("/").devicesOf(path, number) {
		if device, err := filepath.EvalSymlinks(link); err == nil {
			devices, disks = append(devices, device), append(disks, disksBelow(device, 0)...)
		}
	}
	slices.Sort(disks)
	return devices, slices.Compact(disks)
}
