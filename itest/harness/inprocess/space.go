package inprocess

import (
	"sync/atomic"

	"pstorage/cs"
	"pstorage/cs/chunk"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
)

// diskSize is the size that each chunk server reports for its disk.
const diskSize = 256 << 30

// ignoreHostSpace makes a chunk server independent of how full the host's file system is. Otherwise
// the cluster would be unhealthy with 15% free, and refuse writes with 5%. It leaves Config.Disk
// unset, because that would disable the internal journal and the disk probes.
func (c *Cluster) ignoreHostSpace(config *cs.Config) {
	config.Tune = func(o *store.Options) { o.Reserve = -1 }
	config.Wrap = func(s *store.Store) cs.Engine { return dedicatedDisk{s, &c.full, &c.free} }
}

// SetFull makes all chunk servers refuse every write that may not use the reserve, even an
// overwrite.
func (c *Cluster) SetFull(full bool) { c.full.Store(full) }

// SetFree makes all chunk servers report so much free space, whatever they store. 0 ends that.
func (c *Cluster) SetFree(bytes uint64) { c.free.Store(bytes) }

// dedicatedDisk is a store that reports a disk with no other data on it.
type dedicatedDisk struct {
	*store.Store
	full *atomic.Bool
	free *atomic.Uint64
}

func (d dedicatedDisk) Space() (total, free, used uint64) {
	_, _, used = d.Store.Space()
	if d.full.Load() {
		return diskSize, 0, used
	}
	if free := d.free.Load(); free > 0 {
		return diskSize, free, used
	}
	return diskSize, diskSize - min(used, diskSize), used
}

func (d dedicatedDisk) Write(id chunk.ID, a storeapi.Access, off uint32, data []byte, sums []uint32, sync bool) error {
	if d.full.Load() && !a.Discard {
		return storeapi.ErrNoSpace
	}
	return d.Store.Write(id, a, off, data, sums, sync)
}

func (d dedicatedDisk) WriteBatch(id chunk.ID, a storeapi.Access, batch []storeapi.Part) {
	if !d.full.Load() {
		d.Store.WriteBatch(id, a, batch)
		return
	}
	for i, w := range batch {
		batch[i].Err = d.Write(id, a, w.Off, w.Data, w.Sums, false)
	}
}
