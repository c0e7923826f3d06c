package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/nbd"
)

// loadTurn is how long the load runs at a time.
const loadTurn = 2 * time.Second

// pauseMetric measures how long writes were held back for snapshots.
const pauseMetric = "pstorage_volume_snapshot_pause_seconds"

// Pauses is what snapshots cost a user that writes all the time.
type Pauses struct {
	Count          int
	Taken          time.Duration // average time of the command that takes a snapshot
	Mean, Longest  time.Duration // time for which writes were held back for a snapshot
	Usual, Worst   time.Duration // longest times of a write, beside flushes and beside snapshots, which flush too
	Before, Beside float64       // writes per second, without snapshots and while they are taken
	After          float64       // writes per second just after each
}

func (p Pauses) String() string {
	return fmt.Sprintf("%d snapshots held writes back for %v on average, %v at most; "+
		"the longest write took %v (%v beside mere flushes); %.0f writes a second before, %.0f while they were taken, %.0f right after",
		p.Count, p.Mean.Round(10*time.Microsecond), p.Longest.Round(10*time.Microsecond), p.Worst.Round(time.Millisecond),
		p.Usual.Round(time.Millisecond), p.Before, p.Beside, p.After)
}

// loadTotals sums up the results of several turns of a load.
type loadTotals struct {
	ops   int
	took  time.Duration
	worst time.Duration
}

func (b *loadTotals) run(uri string, p nbd.Pattern, how time.Duration) error {
	r, err := nbd.Load(uri, p, how)
	b.ops, b.took, b.worst = b.ops+r.Ops, b.took+r.Took, max(b.worst, time.Duration(r.Percentile(1))*time.Microsecond)
	return err
}

func (b *loadTotals) rate() float64 { return float64(b.ops) / b.took.Seconds() }

// whileLoaded calls do while a load runs. The load goes on for a moment afterwards.
func (b *loadTotals) whileLoaded(uri string, p nbd.Pattern, do func() error) error {
	done := make(chan error, 1)
	go func() { done <- do() }()
	for {
		if err := b.run(uri, p, loadTurn); err != nil {
			return errors.Join(err, <-done)
		}
		select {
		case err := <-done:
			return err
		default:
		}
	}
}

// SnapshotTarget is a volume, of pstorage or of another system, for measuring snapshots.
type SnapshotTarget struct {
	URI  string
	Take func(ctx context.Context, name string) (held time.Duration, err error) // held is how long writers waited for it; 0: not known
}

// SnapshotTargetOf returns a volume of a cluster that serves metrics.
func SnapshotTargetOf(c *cluster.Cluster, volume string) SnapshotTarget {
	take := func(ctx context.Context, name string) (time.Duration, error) {
		before, err := c.Targets.Metric(ctx, pauseMetric+"_sum")
		if err == nil {
			_, err = c.Run(ctx, "snapshot", "create", volume, "--name", name)
		}
		after, metricErr := c.Targets.Metric(ctx, pauseMetric+"_sum")
		if err = errors.Join(err, metricErr); err == nil && after == before {
			err = errors.New("no pause was measured")
		}
		return time.Duration((after - before) * float64(time.Second)), err
	}
	return SnapshotTarget{URI: c.NBD(volume), Take: take}
}

// SnapshotPauses takes snapshots of a volume that is written to as fast as possible, with requests
// of 4 KiB at random offsets within the first span bytes.
func SnapshotPauses(ctx context.Context, v SnapshotTarget, span int64, count int) (p Pauses, err error) {
	pattern := nbd.Pattern{Write: true, Size: 4096, Depth: 32, Span: span}
	var before, flushed, beside, after loadTotals
	if err := before.run(v.URI, pattern, 3*loadTurn); err != nil {
		return p, err
	}
	for range count {
		if err := flushed.whileLoaded(v.URI, pattern, func() error { return flush(v.URI) }); err != nil {
			return p, err
		}
	}
	var taken, total time.Duration
	for i := range count {
		err := beside.whileLoaded(v.URI, pattern, func() error {
			start := time.Now()
			held, err := v.Take(ctx, "pause"+strconv.Itoa(i))
			taken += time.Since(start)
			p.Longest, total = max(p.Longest, held), total+held
			return err
		})
		if err == nil {
			err = after.run(v.URI, pattern, loadTurn)
		}
		if err != nil {
			return p, err
		}
	}
	p.Count, p.Taken, p.Mean = count, taken/time.Duration(count), total/time.Duration(count)
	p.Usual, p.Worst, p.Before, p.Beside, p.After = flushed.worst, max(beside.worst, after.worst), before.rate(), beside.rate(), after.rate()
	return p, nil
}

// flush makes the writes to a volume durable.
func flush(uri string) error {
	c, err := nbd.Connect(uri)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Flush()
}

// Reads compares the reads per second of two volumes with the same data.
type Reads struct {
	Snapshots   int
	Plain, Deep float64 // without snapshots, and with many
}

func (r Reads) String() string {
	return fmt.Sprintf("%.0f reads a second without snapshots, %.0f with %d between the writes", r.Plain, r.Deep, r.Snapshots)
}

// ReadsWithSnapshots creates both volumes, and reads them in turns.
func ReadsWithSnapshots(ctx context.Context, c *cluster.Cluster, snapshots int, bytes int64, seed uint64) (r Reads, err error) {
	const rounds = 5
	volumes := []string{"plain", "deep"}
	for _, v := range volumes {
		if _, err := c.Run(ctx, "create", v, "-s", strconv.FormatInt(bytes, 10)); err != nil {
			return r, err
		}
		if err := FillVolume(ctx, c.NBD(v), bytes); err != nil {
			return r, err
		}
	}
	for r.Snapshots < snapshots {
		if _, err := c.Run(ctx, "snapshot", "create", "deep"); err != nil {
			return r, err
		}
		r.Snapshots++
		for _, v := range volumes {
			if err := Scatter(c.NBD(v), bytes, int(bytes/4096/100), seed+uint64(r.Snapshots)); err != nil {
				return r, err
			}
		}
	}
	var rates [2][]float64
	for i := range 2 * rounds {
		var b loadTotals
		if err := b.run(c.NBD(volumes[i%2]), nbd.Pattern{Size: 4096, Depth: 16}, loadTurn); err != nil {
			return r, err
		}
		rates[i%2] = append(rates[i%2], b.rate())
	}
	for _, list := range rates {
		slices.Sort(list)
	}
	r.Plain, r.Deep = rates[0][rounds/2], rates[1][rounds/2]
	return r, nil
}
