package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/workload"
)

// packServers is the number of chunk servers: one more than a 4+2 pack has shards.
const packServers = 7

var (
	packReads = []benchmark{
		{"4k rand read QD32", nbd.Pattern{Size: 4096, Depth: 32}},
		{"1M seq read QD8", nbd.Pattern{Size: 1 << 20, Depth: 8, Sequential: true}},
	}
	packWrites = []benchmark{{"4k rand write, flushes", nbd.Pattern{Size: 4096, Depth: 32, Write: true, FlushEvery: 32}}}

	packFloors     = map[string]floor{packReads[0].name: {times: .9}, packReads[1].name: {times: .8}, packWrites[0].name: {times: .9}}
	degradedFloors = map[string]floor{packReads[0].name: {times: .4}, packReads[1].name: {times: .4}}
)

// packsSuite compares an erasure-coded volume with a replicated one in the same cluster.
func packsSuite(ctx context.Context, c config) error {
	s, err := newPackSite(ctx, c, filepath.Join(c.dir, "packs"))
	if err != nil {
		return err
	}
	steps := []func(context.Context) error{s.fill, s.convert, s.read, s.compress, s.age, s.degrade, s.rebuild, s.write}
	for _, step := range steps {
		if err := errors.Join(step(ctx), s.sampleMemory()); err != nil {
			return errors.Join(fmt.Errorf("%w\n%s", err, s.Logs()), s.Stop())
		}
	}
	s.printMemory()
	return s.Stop()
}

// cephPacksSuite compares an image on a 4+2 pool with one that has three replicas.
func cephPacksSuite(ctx context.Context, c config) (err error) {
	theirs, err := startCeph(ctx, c, packServers)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, theirs.Stop()) }()
	if err := theirs.addCodedPool(ctx, "coded"); err != nil {
		return err
	}
	var images []*contender
	for _, pool := range []string{"coded", "rbd"} {
		image, err := theirs.image(ctx, c, pool, c.size, "--data-pool", pool)
		if err != nil {
			return err
		}
		defer image.stop()
		if err := workload.FillVolume(ctx, image.uri, c.size); err != nil {
			return err
		}
		images = append(images, image)
	}
	images[0].name, images[1].name = "ceph 4+2", "ceph replicas"
	return measureAndPrint(c, "Ceph RBD on seven OSDs, through qemu-nbd", append(packReads, packWrites...), images, nil)
}

// measureAndPrint measures contenders, and prints the table.
func measureAndPrint(c config, title string, benchmarks []benchmark, contenders []*contender, floors map[string]floor) error {
	medians, err := measure(c, benchmarks, contenders, floors, load(c))
	if err != nil {
		return err
	}
	return table(title, benchmarks, contenders, medians, floors, 0)
}
