package image

import "fmt"

// Geometry is what a new image is made with.
type Geometry struct {
	Version int   // 1 or 2
	Size    int64 // of the disk, in bytes; it is rounded up to whole clusters
	Cluster int64 // bytes
	Exact   bool  // round the size up to whole sectors only
}

func (g Geometry) unit() int64 {
	if g.Exact {
		return sector
	}
	return g.Cluster
}

// Rounded returns the size that the disk gets.
func (g Geometry) Rounded() int64 { return roundUp(g.Size, g.unit()) }

// Create writes an empty image to an empty file, and makes it durable.
func Create(file File, g Geometry) error {
	if g.Cluster < MinCluster || g.Cluster > MaxCluster || g.Cluster%sector != 0 {
		return fmt.Errorf("%w: cluster size %d", ErrLimit, g.Cluster)
	}
	if g.Version != 1 && g.Version != 2 {
		return fmt.Errorf("%w: unsupported version %d", ErrFormat, g.Version)
	}
	head, err := Header{Version: g.Version, Cluster: g.Cluster, state: stateClosed, flags: flagEmpty}.sized(g.Size, g.unit())
	if err != nil {
		return err
	}
	if err := file.Truncate(0); err != nil {
		return err
	}
	// The table gets its space now, so that a flush does not fail for want of it.
	if err := writeZeros(file, 0, head.DataStart); err != nil {
		return err
	}
	if _, err := file.WriteAt(head.encode(), 0); err != nil {
		return err
	}
	return file.Sync()
}
