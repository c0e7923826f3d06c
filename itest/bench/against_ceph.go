package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/cli/print"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/workload"
)

const (
	durableSize   = 256 << 20
	thinSize      = 1 << 40
	writtenSpan   = 4 << 30 // part of the volume with these blocks
	writtenBlocks = 100_000
	writers       = 8
	snapshotCount = 5
)

// durableJournal is the size of the write journals of pstorage's chunk servers, in MB, for writes
// that are flushed one by one.
const durableJournal = 256

// againstCeph measures durable writes and snapshots, with three replicas on this machine's disk.
func againstCeph(ctx context.Context, c config) error {
	theirs, err := startCeph(ctx, c, osdCount)
	if errors.Is(err, workload.ErrTool) {
		fmt.Fprintln(os.Stderr, "left out:", err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("ceph: %w", err)
	}
	if c.only.MatchString("durable") {
		err = durable(ctx, c, theirs)
	}
	if err == nil && c.only.MatchString("snapshots") {
		err = snapshots(ctx, c, theirs)
	}
	return errors.Join(err, theirs.Stop())
}

// durable measures writes of 4 KiB that are each flushed, in turns.
func durable(ctx context.Context, c config, theirs *cephCluster) error {
	ours, err := cluster.New(ctx, c.binary, filepath.Join(c.dir, "durable"), cluster.Options{Journal: durableJournal})
	if err != nil {
		return err
	}
	defer ours.Stop()
	if _, err := ours.Run(ctx, "create", "v", "-s", fmt.Sprint(durableSize)); err != nil {
		return err
	}
	image, err := theirs.image(ctx, c, "durable", durableSize)
	if err != nil {
		return err
	}
	defer image.stop()
	contenders := []*contender{{name: "pstorage", uri: ours.NBD("v")}, image}
	for _, who := range contenders {
		if err := workload.FillVolume(ctx, who.uri, durableSize); err != nil {
			return err
		}
	}
	w := benchmark{"durable", nbd.Pattern{Write: true, Size: 4096, Depth: 1, FlushEvery: 1}}
	medians, err := measure(c, []benchmark{w}, contenders, nil, load(c))
	if err != nil {
		return err
	}
	fmt.Printf("\n4 KiB written and flushed, one after the other, three replicas, over NBD: a second\n\n")
	var rows [][]string
	for _, who := range contenders {
		rows = append(rows, []string{who.name, fmt.Sprintf("%.0f", medians[w.name][who.name].perSecond/2)}) // a write and a flush
	}
	return print.Table(os.Stdout, []string{"SERVER", ">DURABLE WRITES"}, rows)
}

// snapshots measures snapshots of a thin volume that is written to as fast as possible.
func snapshots(ctx context.Context, c config, theirs *cephCluster) error {
	image, err := theirs.image(ctx, c, "snapshots", thinSize)
	if err != nil {
		return err
	}
	defer image.stop()
	there, err := pauses(ctx, workload.SnapshotTarget{URI: image.uri, Take: func(ctx context.Context, name string) (time.Duration, error) {
		return 0, theirs.Run(ctx, "rbd", "snap", "create", "snapshots@"+name)
	}})
	if err != nil {
		return err
	}
	here, err := c.pausesHere(ctx)
	if err != nil {
		return err
	}
	var rows [][]string
	for i, p := range []workload.Pauses{here, there} {
		rows = append(rows, []string{
			[]string{"pstorage", "ceph rbd"}[i], millis(p.Taken), millis(p.Worst), millis(p.Usual),
			fmt.Sprintf("%.0f", p.Before), fmt.Sprintf("%.0f", p.Beside), fmt.Sprintf("%.0f", p.After), fmt.Sprintf("%.0f %%", 100*p.After/p.Before),
		})
	}
	fmt.Printf("\n%d snapshots of 1 TiB thin with %d blocks, three replicas, while 4 KiB are written at random, QD32, over NBD\n\n", snapshotCount, writtenBlocks)
	return print.Table(os.Stdout, []string{"SERVER", ">TAKEN IN ms", ">LONGEST WRITE ms", ">BESIDE A FLUSH ms",
		">WRITES/S BEFORE", ">MEANWHILE", ">RIGHT AFTER", ">KEPT"}, rows)
}

func millis(d time.Duration) string { return fmt.Sprintf("%.0f", d.Seconds()*1000) }

func (c config) pausesHere(ctx context.Context) (p workload.Pauses, err error) {
	cl, err := cluster.New(ctx, c.binary, c.dir, cluster.Options{Metrics: true})
	if err != nil {
		return p, err
	}
	if _, err = cl.Run(ctx, "create", "v", "-s", fmt.Sprint(thinSize)); err == nil {
		p, err = pauses(ctx, workload.SnapshotTargetOf(cl, "v"))
	}
	return p, errors.Join(err, cl.Stop())
}

// pauses measures snapshots after it has written the blocks with several requests in flight, as
// Ceph takes over a millisecond for each.
func pauses(ctx context.Context, v workload.SnapshotTarget) (workload.Pauses, error) {
	var g errgroup.Group
	for i := range writers {
		g.Go(func() error { return workload.Scatter(v.URI, writtenSpan, writtenBlocks/writers, uint64(i)) })
	}
	if err := g.Wait(); err != nil {
		return workload.Pauses{}, err
	}
	return workload.SnapshotPauses(ctx, v, writtenSpan, snapshotCount)
}
