package workload

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"pstorage/admin/size"
	"pstorage/internal/retry"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/nbd"
)

// Recovered is how fast the replicas of a lost chunk server were rebuilt.
type Recovered struct {
	Bytes int64
	Took  time.Duration // from the first byte until all is in sync
	// Copy and Synced are how long cp takes to copy the same bytes between the same folders,
	// without and with a sync.
	Copy, Synced time.Duration
	// Alone and Beside are a user's 4 KiB writes per second, before and during another recovery of
	// the same bytes.
	Alone, Beside float64
	TookBeside    time.Duration
	// LongestAlone and LongestBeside are the times of the slowest of these writes.
	LongestAlone, LongestBeside time.Duration
}

func (r Recovered) rate(took time.Duration) float64 { return float64(r.Bytes) / 1e6 / took.Seconds() }

// OfCopy returns recovery's speed as a fraction of cp's. synced: cp's time includes the sync, as
// recovery's does.
func (r Recovered) OfCopy(synced bool) float64 {
	if synced {
		return r.rate(r.Took) / r.rate(r.Synced)
	}
	return r.rate(r.Took) / r.rate(r.Copy)
}

// Left returns the fraction of their speed that the user's writes keep.
func (r Recovered) Left() float64 { return r.Beside / r.Alone }

func (r Recovered) String() string {
	return fmt.Sprintf("%s recovered at %.0f MB/s; cp %.0f MB/s (%.0f %% of it), with a sync %.0f MB/s (%.0f %%); "+
		"4 KiB writes %.0f/s alone, %.0f/s beside a recovery at %.0f MB/s (%.0f %% left), the slowest %v and %v",
		size.Format(uint64(r.Bytes)), r.rate(r.Took), r.rate(r.Copy), 100*r.OfCopy(false), r.rate(r.Synced), 100*r.OfCopy(true),
		r.Alone, r.Beside, r.rate(r.TookBeside), 100*r.Left(), r.LongestAlone.Round(time.Millisecond), r.LongestBeside.Round(time.Millisecond))
}

const (
	offlineTimeout = "mds.wd.offline_tout"
	// degradedChunks lack a replica, and syncingChunks are getting one.
	degradedChunks = `pstorage_mds_chunks{health="degraded"}`
	syncingChunks  = `pstorage_mds_chunks{health="syncing"}`
	// userBytes is the size of the user's volume.
	userBytes = 256 << 20
	userDepth = 16
	aloneTime = 5 * time.Second
	// recoveryTimeout bounds each recovery.
	recoveryTimeout = 10 * time.Minute
	// look is the interval at which the progress is checked. It reads metrics, as running a command
	// would slow down what is measured.
	look = 50 * time.Millisecond
)

// Recovery loses one of two chunk servers with all of its data, twice, and adds a new one each
// time: first with no other load, then with a user's. The cluster has two chunk servers and serves
// metrics.
func Recovery(ctx context.Context, c *cluster.Cluster, bytes int64) (r Recovered, err error) {
	r.Bytes = bytes
	for name, n := range map[string]int64{"v": bytes, "user": userBytes} {
		if _, err := c.Run(ctx, "create", name, "-s", strconv.FormatInt(n, 10), "--replicas", "2:1"); err != nil {
			return r, err
		}
	}
	if err := FillVolume(ctx, c.NBD("v"), bytes); err != nil {
		return r, err
	}
	if err := r.copies(ctx, c); err != nil {
		return r, err
	}
	if r.Took, err = recoverOnto(ctx, c, 0, func() error { return warmMemory(filepath.Dir(c.CSDir(0)), bytes) }); err != nil {
		return r, err
	}
	r.TookBeside, err = recoverOnto(ctx, c, 1, func() error { return r.alone(ctx, c) }, func(stop <-chan struct{}) error { return r.beside(c, stop) })
	return r, err
}

// copies measures cp, from the files that the first recovery reads to the disk that it writes to.
func (r *Recovered) copies(ctx context.Context, c *cluster.Cluster) error {
	target := filepath.Join(filepath.Dir(c.CSDir(0)), "copy")
	for _, synced := range []bool{false, true} {
		if err := warmMemory(filepath.Dir(target), r.Bytes); err != nil {
			return err
		}
		began := time.Now()
		if _, err := run(ctx, "cp", "-r", "--reflink=never", filepath.Join(c.CSDir(1), "store", "chunks"), target); err != nil {
			return err
		}
		r.Copy = time.Since(began)
		if synced {
			if _, err := run(ctx, "sync", "-f", target); err != nil {
				return err
			}
			r.Synced = time.Since(began)
		}
		if err := os.RemoveAll(target); err != nil {
			return err
		}
	}
	return nil
}

// warmMemory writes a file and removes it, so that the system has that much free memory at hand. A
// virtual machine's host takes unused memory back after some seconds, and writing to memory that
// comes from the host takes several times as long. All measurements have to begin in the same
// state.
func warmMemory(dir string, bytes int64) error {
	f, err := os.CreateTemp(dir, "memory")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	p := make([]byte, 1<<20)
	for left := bytes; left > 0 && err == nil; left -= int64(len(p)) {
		_, err = f.Write(p)
	}
	return errors.Join(err, f.Close())
}

// recoverOnto stops chunk server lost for good, adds another, and measures how long that takes to
// get its replicas. It calls before when the server is lost and recovery has not begun, and beside
// during the recovery.
func recoverOnto(ctx context.Context, c *cluster.Cluster, lost int, before func() error,
	beside ...func(<-chan struct{}) error) (took time.Duration, err error) {
	if err := c.Configure(ctx, map[string]string{offlineTimeout: "1h"}); err != nil {
		return 0, err
	}
	c.CS[lost].Kill()
	if err := errors.Join(os.RemoveAll(c.CSDir(lost)), c.AddCS(ctx), before()); err != nil {
		return 0, err
	}
	var users sync.WaitGroup
	stop, failed := make(chan struct{}), make([]error, len(beside))
	for i, user := range beside {
		users.Go(func() { failed[i] = user(stop) })
	}
	if err = c.Configure(ctx, map[string]string{offlineTimeout: "1s"}); err == nil {
		took, err = timeRecovery(ctx, c)
	}
	close(stop)
	users.Wait()
	return took, errors.Join(append(failed, err)...)
}

// timeRecovery measures the time from when the first chunk gets a replica until none lacks one.
func timeRecovery(ctx context.Context, c *cluster.Cluster) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	var began time.Time
	for {
		degraded, err := c.MDS[0].Metric(ctx, degradedChunks)
		if err != nil {
			return 0, err
		}
		syncing, err := c.MDS[0].Metric(ctx, syncingChunks)
		if err != nil {
			return 0, err
		}
		if began.IsZero() && syncing > 0 {
			began = time.Now()
		}
		if !began.IsZero() && degraded+syncing == 0 {
			return time.Since(began), nil
		}
		if err := retry.Sleep(ctx, look); err != nil {
			return 0, fmt.Errorf("%.0f chunks degraded, %.0f syncing: %w", degraded, syncing, err)
		}
	}
}

func userWrites(c *cluster.Cluster, how time.Duration) (perSecond float64, longest time.Duration, err error) {
	result, err := nbd.Load(c.NBD("user"), nbd.Pattern{Write: true, Size: 4096, Depth: userDepth}, how)
	return result.PerSecond(), time.Duration(result.Percentile(1)) * time.Microsecond, err
}

// alone creates the user's volume, now that all servers that will hold it run, and measures its
// writes.
func (r *Recovered) alone(ctx context.Context, c *cluster.Cluster) (err error) {
	if err := FillVolume(ctx, c.NBD("user"), userBytes); err != nil {
		return err
	}
	r.Alone, r.LongestAlone, err = userWrites(c, aloneTime)
	return err
}

// beside writes in short turns until stop is closed. It returns the mean of the turns that were
// complete by then.
func (r *Recovered) beside(c *cluster.Cluster, stop <-chan struct{}) error {
	total, turns := 0.0, 0
	for {
		rate, longest, err := userWrites(c, time.Second)
		if err != nil {
			return err
		}
		r.LongestBeside = max(r.LongestBeside, longest)
		select {
		case <-stop:
			if turns == 0 {
				total, turns = rate, 1
			}
			r.Beside = total / float64(turns)
			return nil
		default:
			total, turns = total+rate, turns+1
		}
	}
}
