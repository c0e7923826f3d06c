package workload

import (
	"context"
	"fmt"
	"time"

	"pstorage/admin/size"
	"pstorage/internal/retry"
	"pstorage/itest/harness/cluster"
)

// Resynced is how much was copied until a chunk server that had been away was in sync again.
type Resynced struct {
	Stored  int64 // bytes in the volume
	Written int64 // to the volume while the server was away
	Moved   int64 // to the server when it was back
	Took    time.Duration
}

func (r Resynced) String() string {
	return fmt.Sprintf("%s of %s written meanwhile, %s moved (%.2f times as much) in %.1f s", size.Format(uint64(r.Written)), size.Format(uint64(r.Stored)),
		size.Format(uint64(r.Moved)), float64(r.Moved)/float64(r.Written), r.Took.Seconds())
}

// Resync kills a chunk server, writes scattered blocks while it is away, and starts it again. The
// cluster has three chunk servers, serves metrics, and has a volume v of at least the given bytes.
func Resync(ctx context.Context, c *cluster.Cluster, bytes, written int64, away time.Duration, seed uint64) (r Resynced, err error) {
	const victim = 1
	r.Stored, r.Written = bytes, written
	if err := FillVolume(ctx, c.NBD("v"), bytes); err != nil {
		return r, err
	}
	back := time.Now().Add(away)
	c.CS[victim].Kill()
	if err := Scatter(c.NBD("v"), bytes, int(written/4096), seed); err != nil {
		return r, err
	}
	if err := retry.Sleep(ctx, time.Until(back)); err != nil {
		return r, err
	}
	began := time.Now()
	if err := c.StartCS(ctx, victim); err != nil {
		return r, err
	}
	if err := c.WaitWhole(ctx, wholeTimeout); err != nil {
		return r, err
	}
	r.Took = time.Since(began)
	moved, err := c.CS[victim].Metric(ctx, "pstorage_cs_pulled_bytes_total")
	r.Moved = int64(moved)
	return r, err
}
