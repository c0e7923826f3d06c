package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"pstorage/admin/size"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/workload"
)

// startAll starts contenders on volumes that stay in the page cache. It leaves out those whose
// program is not installed, and reports them.
func startAll(c config, starters ...func() (*contender, error)) (list []*contender, stop func() error, err error) {
	release := func() error { return nil }
	stop = func() error {
		errs := []error{release()}
		for _, c := range list {
			errs = append(errs, c.stop())
		}
		return errors.Join(errs...)
	}
	for i, start := range starters {
		c, err := start()
		if err != nil && i > 0 {
			fmt.Fprintln(os.Stderr, "left out:", err)
			continue
		}
		if err != nil {
			return nil, stop, err
		}
		list = append(list, c)
		if err := c.fill(); err != nil {
			return nil, stop, errors.Join(err, stop())
		}
	}
	if release, err = hold(c.dir); err != nil {
		fmt.Fprintln(os.Stderr, "parts of the volumes may leave the page cache:", err)
	}
	settle()
	return list, stop, nil
}

// nbdContenders returns contenders that serve volumes in the page cache over TCP or, with local, at
// unix sockets.
func nbdContenders(ctx context.Context, c config, local bool) ([]*contender, func() error, error) {
	return startAll(c,
		func() (*contender, error) {
			return oneReplica(ctx, c, (*cluster.Up).NBD, "--nbd", c.listenNBD("up", local))
		},
		func() (*contender, error) { return nbdkit(c, local) },
		func() (*contender, error) { return qemuNBD(c, local) },
		func() (*contender, error) {
			return inMemory(ctx, c, "memory", "nbd", "--nbd", c.listenNBD("memory", local))
		},
	)
}

// beside describes the contenders of these suites.
const beside = "one replica on this machine (nbdkit, qemu-nbd: a file; memory: no cluster), page cache"

// Floors for one replica over NBD. times refers to nbdkit.
var (
	frontFloors = map[string]floor{
		"4k rand read QD32":   {times: 2},
		"4k rand write QD32":  {times: 2},
		"128k seq read QD16":  {times: 1},
		"128k seq write QD16": {times: 1},
	}
	fioFloors = map[string]floor{
		"4k rand read QD32":  {times: 1.1, third: 2},
		"4k rand write QD32": {times: 1.1, third: 2},
	}
)

// front measures with a client that batches its requests, over TCP and then over a unix socket.
func front(ctx context.Context, c config) error {
	return errors.Join(frontOver(ctx, c, "TCP", false), frontOver(ctx, c, "unix socket", true))
}

func frontOver(ctx context.Context, c config, network string, local bool) error {
	contenders, stop, err := nbdContenders(ctx, c, local)
	if err != nil {
		return err
	}
	medians, err := measure(c, benchmarks, contenders, frontFloors, load(c))
	if err != nil {
		return errors.Join(err, stop())
	}
	return errors.Join(table("NBD, "+beside+", "+network+", one connection", benchmarks, contenders, medians, frontFloors, 0), stop())
}

// throughFio measures the same through fio.
func throughFio(ctx context.Context, c config) error {
	if err := workload.Need("fio"); err != nil {
		fmt.Fprintln(os.Stderr, "left out:", err)
		return nil
	}
	contenders, stop, err := nbdContenders(ctx, c, false)
	if err != nil {
		return err
	}
	medians, err := measure(c, benchmarks, contenders, fioFloors, func(who *contender, w benchmark) (sample, error) { return fio(ctx, c, who, w) })
	if err != nil {
		return errors.Join(err, stop())
	}
	return errors.Join(table("NBD through fio, "+beside+", TCP", benchmarks, contenders, medians, fioFloors, 0), stop())
}

func fio(ctx context.Context, c config, who *contender, w benchmark) (s sample, err error) {
	direction := "read"
	if w.pattern.Write {
		direction = "write"
	}
	if !w.sequential() {
		direction = "rand" + direction
	}
	before, err := who.usage()
	if err != nil {
		return s, err
	}
	r, err := workload.Fio(ctx, c.dir, append(who.fioEngine(), "--name=j", "--rw="+direction, fmt.Sprintf("--bs=%d", w.pattern.Size),
		fmt.Sprintf("--iodepth=%d", w.pattern.Depth), "--time_based", fmt.Sprintf("--runtime=%dms", c.time.Milliseconds()),
		fmt.Sprintf("--size=%d", volumeSize), "--norandommap")...)
	if err != nil {
		return s, err
	}
	after, err := who.usage()
	rate := r.ReadRate + r.WriteRate
	return sample{
		perSecond: rate, p50: float64(r.Median.Microseconds()), p99: float64(r.P99.Microseconds()),
		cpu: (after.CPU - before.CPU).Seconds() * 1e5 / max(1, rate*c.time.Seconds()), rss: after.RSS,
	}, err
}

// qemuThere is the result of qemu-nbd, 4k rand read QD32, on the machine where these floors were
// set.
const qemuThere = 63_000

var clusterFloors = map[string]floor{
	"4k rand read QD32":   {perSecond: 100_000},
	"4k rand write QD32":  {perSecond: 50_000},
	"4k rand read QD1":    {micros: 70},
	"4k rand write QD1":   {micros: 120},
	"128k seq read QD16":  {mbPerSec: 2000},
	"128k seq write QD16": {mbPerSec: 900},
}

const (
	idleTime  = 3 * time.Second
	idleLimit = 60 << 20
	busyLimit = 256 << 20
)

// clusterSuite measures three replicas in separate processes.
func clusterSuite(ctx context.Context, c config) error {
	cl, err := cluster.New(ctx, c.binary, c.dir, cluster.Options{})
	if err != nil {
		return err
	}
	defer cl.Stop()
	if _, err := cl.Run(ctx, "create", "bench", "-s", fmt.Sprint(volumeSize)); err != nil {
		return err
	}
	us := &contender{name: "pstorage x3", uri: cl.NBD("bench"), parts: partsOf(cl.Processes()), stop: cl.Stop}
	time.Sleep(idleTime)
	idle, err := us.memory()
	if err != nil {
		return err
	}
	contenders, stop, err := startAll(c,
		func() (*contender, error) { return us, nil },
		func() (*contender, error) { return qemuNBD(c, false) },
	)
	if err != nil {
		return err
	}
	medians, err := measure(c, benchmarks, contenders, clusterFloors, load(c))
	if err != nil {
		return errors.Join(err, stop())
	}
	busy, err := us.memory()
	return errors.Join(err,
		table("Three replicas, every server a process of its own (qemu-nbd: one copy, no cluster)", benchmarks, contenders, medians, clusterFloors, qemuThere),
		memoryTable(us, idle, busy), stop())
}

// memory returns the memory of each part.
func (c *contender) memory() (list []uint64, err error) {
	for _, p := range c.parts {
		u, err := cluster.UsageOf(p.pid)
		if err != nil {
			return nil, err
		}
		list = append(list, u.RSS)
	}
	return list, nil
}

func memoryTable(c *contender, idle, busy []uint64) error {
	fmt.Printf("\nMemory (RSS; under %s idle, under %s busy)\n\n", size.Format(idleLimit), size.Format(busyLimit))
	for i, p := range c.parts {
		if i >= len(idle) || i >= len(busy) {
			return errors.New("memory was not measured")
		}
		word := "ok"
		if idle[i] > idleLimit || busy[i] > busyLimit {
			word = "MISSED"
		}
		fmt.Printf("  %-10s idle %6s  busy %6s  %s\n", p.name, size.Format(idle[i]), size.Format(busy[i]), word)
	}
	return nil
}
