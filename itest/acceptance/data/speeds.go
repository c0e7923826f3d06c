package data

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/workload"
)

const (
	// maxMoved is how many times the written bytes a resync may copy. It is above 1, as a chunk
	// server that comes back cannot know which of the writes in flight it has.
	maxMoved = 2
	// leastOfCopy is the fraction of cp's speed that a recovery must reach, and leastLeft the
	// fraction of their speed that it must leave to users.
	leastOfCopy = .6
	leastLeft   = .5
	// durableEach is the length of each turn.
	durableEach = 3 * time.Second
	// leastDurable is the least writes per second with journals of durableJournal MB on the same
	// disk.
	leastDurable   = 3000
	durableJournal = 256
)

// resync stops a chunk server for a while, and writes to the volume meanwhile.
func (j *runner) resync(ctx context.Context) (string, error) {
	const stored = 1 << 30
	c, err := j.Measured(ctx, 3, "3:2")
	if err != nil {
		return "", err
	}
	if _, err := c.Run(ctx, "create", "v", "-s", "1G"); err != nil {
		return "", errors.Join(err, c.Stop())
	}
	r, err := workload.Resync(ctx, c, stored, j.Written, j.Away, j.Seed)
	if err == nil && r.Moved > maxMoved*r.Written {
		err = fmt.Errorf("%v: more than %d times", r, maxMoved)
	}
	return r.String(), errors.Join(err, c.Stop())
}

// recovery loses a chunk server for good.
func (j *runner) recovery(ctx context.Context) (string, error) {
	c, err := j.Measured(ctx, 2, "2:1")
	if err != nil {
		return "", err
	}
	r, err := workload.Recovery(ctx, c, j.Recovered)
	switch {
	case err != nil:
	case r.OfCopy(true) < leastOfCopy:
		err = trial.TooSlow{Err: fmt.Errorf("%v: less than %.0f %% of cp", r, 100*leastOfCopy)}
	case r.Left() < leastLeft:
		err = trial.TooSlow{Err: fmt.Errorf("%v: less than %.0f %% left", r, 100*leastLeft)}
	}
	return r.String(), errors.Join(err, c.Stop())
}

// durable measures writes that are each flushed, without write journals and with them.
func (j *runner) durable(ctx context.Context) (string, error) {
	plain, err := j.durableWith(ctx, "plain", 0)
	if err != nil {
		return "", err
	}
	journal, err := j.durableWith(ctx, "journal", durableJournal)
	if err == nil && journal.Volume < leastDurable {
		err = trial.TooSlow{Err: fmt.Errorf("with a journal %v: less than %d", journal, leastDurable)}
	}
	return fmt.Sprintf("%v; with a journal %v", plain, journal), err
}

func (j *runner) durableWith(ctx context.Context, name string, journalMB int) (d workload.Durable, err error) {
	dir := filepath.Join(j.Dir, name)
	if err := os.Mkdir(dir, 0o755); err != nil {
		return d, err
	}
	c, err := cluster.New(ctx, j.Binary, dir, cluster.Options{Servers: 3, Replicas: "3:2", Journal: journalMB})
	if err != nil {
		return d, err
	}
	if _, err := c.Run(ctx, "create", "v", "-s", "256M"); err != nil {
		return d, errors.Join(err, c.Stop())
	}
	if err := workload.FillVolume(ctx, c.NBD("v"), 256<<20); err != nil {
		return d, errors.Join(err, c.Stop())
	}
	d, err = workload.DurableWrites(c.NBD("v"), dir, durableEach)
	return d, errors.Join(err, c.Stop())
}
