package workload

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"pstorage/admin/size"
	"pstorage/itest/harness/cluster"
)

// Clones is the result of GoldenImage: many clones of one image, each with some data of its own.
type Clones struct {
	Count   int
	Created time.Duration // for all of them together
	Used    int64         // bytes that the image and the clones take on disks
	Least   int64         // bytes that they need at least: the image, and the writes to each clone
}

func (c Clones) String() string {
	return fmt.Sprintf("%d clones made in %v; %s used, %.1f %% more than the image and what was written to each",
		c.Count, c.Created.Round(time.Millisecond), size.Format(uint64(c.Used)), 100*c.Over())
}

// Over returns by what fraction Used exceeds Least.
func (c Clones) Over() float64 { return float64(c.Used)/float64(c.Least) - 1 }

// GoldenImage creates clones of a written image, and writes a hundredth of each. Every chunk server
// has a replica of every chunk.
func GoldenImage(ctx context.Context, c *cluster.Cluster, image string, bytes int64, count int, seed uint64) (r Clones, err error) {
	if _, err := c.Run(ctx, "create", image, "-s", strconv.FormatInt(bytes, 10)); err != nil {
		return r, err
	}
	empty, err := c.DiskUsage("")
	if err != nil {
		return r, err
	}
	if err := FillVolume(ctx, c.NBD(image), bytes); err != nil {
		return r, err
	}
	if _, err := c.Run(ctx, "snapshot", "create", image, "--name", "golden"); err != nil {
		return r, err
	}
	command := []string{"clone", image + "@golden"}
	for i := range count {
		command = append(command, image+strconv.Itoa(i))
	}
	began := time.Now()
	if _, err := c.Run(ctx, command...); err != nil {
		return r, err
	}
	r.Count, r.Created = count, time.Since(began)
	each := bytes / 100 / 4096
	for i := range count {
		if err := Scatter(c.NBD(image+strconv.Itoa(i)), bytes, int(each), seed+uint64(i)); err != nil {
			return r, err
		}
	}
	used, err := c.DiskUsage("")
	r.Used, r.Least = used-empty, int64(len(c.CS))*(bytes+int64(count)*each*4096)
	return r, err
}
