package data

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"pstorage/itest/acceptance/trial"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/faults"
	"pstorage/itest/harness/hosts"
	"pstorage/itest/harness/workload"
)

const (
	warmSet   = 256 << 20
	cacheLink = "1gbit"
	cacheEach = 3 * time.Second // the length of each turn
	// warmPasses is how often the set is read before it counts as warm. The cache admits it in the
	// second pass, as far as its SSD keeps up.
	warmPasses = 4
	// leastCacheGain is how many times as fast the load must become that gains most.
	leastCacheGain = 10
)

var ssdFlag = flag.String("ssd", "", "`DIR` for the read cache of the trial cache (default: the trial's own folder)")

// cacheLoads are the random reads that are compared.
var cacheLoads = []struct{ kib, depth int }{{4, 1}, {4, 32}, {64, 16}, {1024, 4}}

// readCache compares reads of a warm set through a targetd with a cache and without, on a host
// whose link is slow.
func (j *runner) readCache(ctx context.Context) (said string, err error) {
	lab, err := faults.NewLab(ctx, j.Binary, j.Dir, cluster.Options{Servers: 3, Replicas: "3:2"})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lab.Close()) }()
	if _, err := lab.Run(ctx, "create", "v", "-s", strconv.Itoa(warmSet)); err != nil {
		return "", err
	}
	if err := errors.Join(workload.FillVolume(ctx, lab.NBD("v"), warmSet), lab.Host("targetd").Slow(cacheLink)); err != nil {
		return "", err
	}
	without, err := j.readRates(ctx, lab.NBD("v"))
	if err = trial.StopProcess(lab.Targets, err); err != nil {
		return "", err
	}
	with, err := j.cachedRates(ctx, lab)
	if err != nil {
		return "", err
	}
	var lines []string
	best := 0.0
	for i, load := range cacheLoads {
		best = max(best, with[i]/without[i])
		lines = append(lines, fmt.Sprintf("%d KiB at depth %d: %.0f/s, without %.0f/s, %.1f times", load.kib, load.depth, with[i], without[i], with[i]/without[i]))
	}
	if said = strings.Join(lines, "; "); best < leastCacheGain {
		return "", trial.TooSlow{Err: fmt.Errorf("%s: none %d times", said, leastCacheGain)}
	}
	return said, nil
}

// cachedRates warms a cache, restarts its daemon, and measures.
func (j *runner) cachedRates(ctx context.Context, lab *faults.Lab) ([]float64, error) {
	ssd, err := os.MkdirTemp(cmp.Or(*ssdFlag, j.Dir), "cache")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(ssd)
	start := func() (*cluster.Process, error) {
		return lab.Daemon(ctx, "targetd", "targetd", "--nbd", "unix:"+filepath.Join(j.Dir, "cached"), "--iscsi", "",
			"-C", filepath.Join(ssd, "cache"), "-R", strconv.Itoa(4*warmSet>>20))
	}
	daemon, err := start()
	if err != nil {
		return nil, err
	}
	_, err = j.readSet(ctx, cluster.NBDOf(daemon, "v"), "--bs=64k", "--iodepth=4", "--loops="+strconv.Itoa(warmPasses))
	if err = trial.StopProcess(daemon, err); err != nil {
		return nil, err
	}
	if daemon, err = start(); err != nil {
		return nil, err
	}
	rates, err := j.readRates(ctx, cluster.NBDOf(daemon, "v"))
	return rates, trial.StopProcess(daemon, err)
}

// readRates returns the requests per second of each of cacheLoads.
func (j *runner) readRates(ctx context.Context, uri string) (rates []float64, err error) {
	for _, load := range cacheLoads {
		r, err := j.readSet(ctx, uri, fmt.Sprintf("--bs=%dk", load.kib), fmt.Sprintf("--iodepth=%d", load.depth),
			"--time_based", fmt.Sprintf("--runtime=%.0f", cacheEach.Seconds()))
		if err != nil {
			return nil, err
		}
		rates = append(rates, r.ReadRate)
	}
	return rates, nil
}

func (j *runner) readSet(ctx context.Context, uri string, args ...string) (workload.FioResult, error) {
	return workload.Fio(ctx, j.Dir,
		append([]string{"--name=read", "--ioengine=nbd", "--uri=" + uri, "--rw=randread", "--size=" + strconv.Itoa(warmSet)}, args...)...)
}

// guestMapCache lets a guest map a volume with a read cache, as a client of the cluster.
func (j *runner) guestMapCache(ctx context.Context) (string, error) {
	return trial.WithGuestNetwork(ctx, func(ctx context.Context, net *hosts.Net) (said string, err error) {
		c, err := cluster.New(ctx, j.Binary, j.Dir, cluster.Options{Servers: 1, Hosts: []cluster.Host{{On: net.Host(0)}}})
		if err != nil {
			return "", err
		}
		defer func() { err = errors.Join(err, c.Stop()) }()
		if _, err := c.Run(ctx, "create", "v", "-s", "64M"); err != nil {
			return "", err
		}
		servers, err := c.MDSStates(ctx)
		if err != nil {
			return "", err
		}
		guest, err := j.BootOnSwitch(ctx, net, "map-cache.sh", "-f", j.Binary)
		if err != nil {
			return "", err
		}
		defer guest.Kill()
		for _, command := range []string{"attach " + cluster.Name + " " + servers[0].Address, "refusals", "warm", "stopped", "killed", "detach"} {
			if _, err := guest.Do(ctx, command); err != nil {
				_, why := guest.Do(context.WithoutCancel(ctx), "explain")
				return "", errors.Join(fmt.Errorf("%s: %w", command, err), why)
			}
		}
		return "read from the cache, which was kept over an unmap and dropped after a kill", nil
	})
}
