package inprocess

import (
	"pstorage/cs"
	"pstorage/cs/store"
)

// diskSize is the size that each chunk server reports for its disk.
const diskSize = 256 << 30

// ignoreHostSpace makes a chunk server independent of how full the host's file system is. Otherwise
// the cluster would be unhealthy with 15% free, and refuse writes with 5%. It leaves Config.Disk
// unset, because that would disable the internal journal and the disk probes.
func ignoreHostSpace(config *cs.Config) {
	config.Tune = func(o *store.Options) { o.Reserve = -1 }
	config.Wrap = func(s *store.Store) cs.Engine { return dedicatedDisk{s} }
}

// dedicatedDisk is a store that reports a disk with no other data on it.
type dedicatedDisk struct{ *store.Store }

func (d dedicatedDisk) Space() (total, free, used uint64) {
	_, _, used = d.Store.Space()
	return diskSize, diskSize - min(used, diskSize), used
}
