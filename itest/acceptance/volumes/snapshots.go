package volumes

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"pstorage/itest/harness/workload"
)

// Limits of what snapshots and clones may cost.
const (
	longestPause = 50 * time.Millisecond
	leastAfter   = .7 // of the writes per second before a snapshot
	leastDeep    = .8 // of the reads per second without snapshots
	maxCloneTime = 5 * time.Second
	maxOver      = .1
)

const (
	thinSize      = 1 << 40
	writtenBlocks = 100_000
	writtenSpan   = 4 << 30 // part of the volume with these blocks
	snapshotCount = 10
	deepSnapshots = 30
	cloneCount    = 100
	imageSize     = 256 << 20
)

// snapshots takes snapshots of a volume that is written to as fast as possible.
func (j *runner) snapshots(ctx context.Context) (string, error) {
	c, err := j.Measured(ctx, 3, "3:2")
	if err != nil {
		return "", err
	}
	if _, err = c.Run(ctx, "create", "v", "-s", strconv.Itoa(thinSize)); err == nil {
		err = workload.Scatter(c.NBD("v"), writtenSpan, writtenBlocks, j.Seed)
	}
	if err != nil {
		return "", errors.Join(err, c.Stop())
	}
	p, err := workload.SnapshotPauses(ctx, workload.SnapshotTargetOf(c, "v"), writtenSpan, snapshotCount)
	switch {
	case err != nil:
	case p.Longest > longestPause:
		err = fmt.Errorf("%v: a pause of over %v", p, longestPause)
	case p.Worst > p.Usual+longestPause:
		err = fmt.Errorf("%v: over %v more for a write", p, longestPause)
	case p.After < leastAfter*p.Before:
		err = fmt.Errorf("%v: after a snapshot less than %.0f %% of the writes", p, 100*leastAfter)
	}
	return p.String(), errors.Join(err, c.Stop())
}

// snapshotReads measures reads of a volume with many snapshots.
func (j *runner) snapshotReads(ctx context.Context) (string, error) {
	c, err := j.Measured(ctx, 3, "3:2")
	if err != nil {
		return "", err
	}
	r, err := workload.ReadsWithSnapshots(ctx, c, deepSnapshots, imageSize, j.Seed)
	if err == nil && r.Deep < leastDeep*r.Plain {
		err = fmt.Errorf("%v: less than %.0f %%", r, 100*leastDeep)
	}
	return r.String(), errors.Join(err, c.Stop())
}

// snapshotClones creates many clones of one image.
func (j *runner) snapshotClones(ctx context.Context) (string, error) {
	c, err := j.Measured(ctx, 3, "3:2")
	if err != nil {
		return "", err
	}
	r, err := workload.GoldenImage(ctx, c, "image", imageSize, cloneCount, j.Seed)
	switch {
	case err != nil:
	case r.Created > maxCloneTime:
		err = fmt.Errorf("%v: over %v", r, maxCloneTime)
	case r.Over() > maxOver:
		err = fmt.Errorf("%v: over %.0f %%", r, 100*maxOver)
	}
	return r.String(), errors.Join(err, c.Stop())
}
