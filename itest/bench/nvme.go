package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"pstorage/internal/nqn"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/ports"
)

var nvmeBenchmarks = []benchmark{
	{"4k uncached read QD1", nbd.Pattern{Size: 4096, Depth: 1}},
	{"4k uncached read QD32", nbd.Pattern{Size: 4096, Depth: 32}},
	{"4k durable write QD1", nbd.Pattern{Size: 4096, Depth: 1, Write: true}},
	{"4k durable write QD32", nbd.Pattern{Size: 4096, Depth: 32, Write: true}},
	{"1M uncached read QD4", nbd.Pattern{Size: 1 << 20, Depth: 4, Sequential: true}},
}

// nvmeSuite serves one volume with three replicas over NVMe/TCP and iSCSI in turns. The processor
// time is that of the front end.
func nvmeSuite(ctx context.Context, c config) error {
	cl, err := cluster.New(ctx, c.binary, c.dir, cluster.Options{})
	if err != nil {
		return err
	}
	defer cl.Stop()
	var contenders []*contender
	for _, protocol := range []string{"nvme", "iscsi"} {
		port, err := ports.Free()
		who := &contender{name: protocol, uri: ports.Local(port), parts: partsOf([]*cluster.Process{cl.Targets})}
		if err := errors.Join(err, runAll(ctx, cl, protocol+" create -n bench -a "+who.uri, protocol+" start -t bench")); err != nil {
			return err
		}
		contenders = append(contenders, who)
	}
	if err := runAll(ctx, cl, "set-config mds.wd.verify_chunks=0", fmt.Sprint("create bench -s ", volumeSize)); err != nil {
		return err
	}
	if err := (&contender{uri: cl.NBD("bench")}).fill(); err != nil {
		return err
	}
	floors := map[string]floor{}
	for _, w := range nvmeBenchmarks {
		floors[w.name] = floor{times: 1}
	}
	medians, err := measure(c, nvmeBenchmarks, contenders, floors, func(who *contender, w benchmark) (sample, error) {
		return onSharedVolume(ctx, c, cl, who, w.pattern)
	})
	if err != nil {
		return err
	}
	return table("NVMe/TCP against iSCSI, three replicas, one connection", nvmeBenchmarks, contenders, medians, floors, 0)
}

func runAll(ctx context.Context, cl *cluster.Cluster, lines ...string) error {
	for _, line := range lines {
		if _, err := cl.Run(ctx, strings.Fields(line)...); err != nil {
			return err
		}
	}
	return nil
}

// onSharedVolume gives the volume to a protocol for one measurement, which follows a warm-up.
func onSharedVolume(ctx context.Context, c config, cl *cluster.Cluster, who *contender, p nbd.Pattern) (s sample, err error) {
	target, connect := "bench", connectISCSILoad
	if who.name == "nvme" {
		target, connect = nqn.Full(target), connectNVMeLoad
	}
	if err := runAll(ctx, cl, "iscsi lun-add -l 1 --volume bench -t "+target); err != nil {
		return s, err
	}
	defer func() {
		err = errors.Join(err, runAll(ctx, cl, "iscsi lun-del -l 1 --force --clear-claims -t "+target))
	}()
	time.Sleep(warmUp) // for the front end to learn of the LUN
	l, err := connect(ctx, who.uri)
	if err != nil {
		return s, err
	}
	defer l.conn.Close()
	if _, err := l.run(p, warmUp); err != nil {
		return s, err
	}
	syscall.Sync()
	before, usageErr := who.usage()
	if err := errors.Join(usageErr, evictAll(c.dir)); err != nil {
		return s, err
	}
	r, err := l.run(p, c.time)
	after, usageErr := who.usage()
	return sample{perSecond: r.PerSecond(), p50: float64(r.Percentile(.5)), p99: float64(r.Percentile(.99)),
		cpu: (after.CPU - before.CPU).Seconds() * 1e5 / float64(max(r.Ops, 1)), rss: after.RSS}, errors.Join(err, usageErr)
}

const warmUp = 300 * time.Millisecond

func evictAll(dir string) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && strings.Contains(path, "/chunks/") {
			err = evict(path)
		}
		return ignoreGone(err)
	})
}
