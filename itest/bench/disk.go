package main

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// The loads of the suites disk, slowdisk, slowdisk1 and delay.
var (
	fsync32     = job{rw: "randwrite", block: 4 << 10, depth: 32, fsync: 32}
	fsync1      = job{rw: "randwrite", block: 4 << 10, depth: 1, fsync: 1}
	write1      = job{rw: "randwrite", block: 4 << 10, depth: 1}
	write32     = job{rw: "randwrite", block: 4 << 10, depth: 32}
	longWrite   = job{rw: "randwrite", block: 4 << 10, depth: 32, long: true}
	largeWrite  = job{rw: "write", block: 128 << 10, depth: 16}
	longLarge   = job{rw: "write", block: 128 << 10, depth: 16, long: true}
	mixed       = job{rw: "randrw", block: 4 << 10, depth: 32}
	coldRead    = job{rw: "randread", block: 4 << 10, depth: 32}
	coldRead1   = job{rw: "randread", block: 4 << 10, depth: 1}
	streamRead  = job{rw: "read", block: 1 << 20, depth: 4}
	streamWrite = job{rw: "write", block: 1 << 20, depth: 4}
	streamFill  = job{rw: "write", block: 1 << 20, depth: 4, volume: emptyVolume}
	lunWrite    = job{rw: "randwrite", block: 4 << 10, depth: 32, frontEnd: iscsiFrontEnd}
	lunCached   = job{rw: "randwrite", block: 4 << 10, depth: 32, frontEnd: iscsiFrontEnd, writeCache: true}
	manyLogs    = job{rw: "write", block: 8 << 10, depth: 1, fsync: 1, volume: smallVolumes}
	manyMixed   = job{rw: "randrw", block: 4 << 10, depth: 1, fsync: 8, volume: smallVolumes}
	warmRead1   = job{rw: "randread", block: 4 << 10, depth: 1, warm: true}
	warmRead32  = job{rw: "randread", block: 4 << 10, depth: 32, warm: true}
	largeCold   = job{rw: "read", block: 128 << 10, depth: 16}
	largeWarm   = job{rw: "read", block: 128 << 10, depth: 16, warm: true}
	emptyWrite  = job{rw: "randwrite", block: 4 << 10, depth: 32, volume: emptyVolume}
	cloneWrite  = job{rw: "randwrite", block: 4 << 10, depth: 32, volume: cloneVolume}
	freshRead   = job{rw: "read", block: 1 << 20, depth: 1, volume: freshVolume, warm: true}
	usedRead    = job{rw: "read", block: 1 << 20, depth: 1, volume: usedVolume, warm: true}
	lightCached = job{rw: "randread", block: 4 << 10, depth: 1, volume: lightVolume, warm: true}
	lightCold   = job{rw: "randread", block: 4 << 10, depth: 1, volume: lightVolume}
	layerWrite  = job{rw: "randwrite", block: 4 << 10, depth: 32, fsync: 32, snapshot: true}
	wideRead    = job{rw: "randread", block: 4 << 10, depth: 32, volume: wideVolume}
	wideWrite   = job{rw: "randwrite", block: 4 << 10, depth: 32, fsync: 32, volume: wideVolume}
	unpack      = job{app: unpackApp, frontEnd: nbdFrontEnd, volume: treeVolume}
	pgbench     = job{app: pgbenchApp, frontEnd: nbdFrontEnd, volume: databaseVolume}
	commits     = job{scene: undisturbed, volume: tableVolume}

	wideIdleWrite   = job{rw: "randwrite", block: 4 << 10, depth: 32, fsync: 32, volume: wideVolume, idle: true}
	pgbenchRotating = job{app: pgbenchApp, frontEnd: nbdFrontEnd, volume: databaseVolume, rotating: true}
)

// row is a line of the report. Rows with equal jobs share their measurements.
type row struct {
	name      string
	job       job
	withFlush bool // The rate includes the final flush.
	ceph      bool // With -ceph, Ceph runs it too.

	timesBaseline float64 // the minimum ratio; 0: 1 - tolerance
	timesP99      float64 // the maximum ratio to the baseline; 0: 1 + tolerance
	timesPlain    float64 // with -password, the minimum ratio to the same binary without one
	limits        counts  // 0: none
	// A row with a reference is compared with that job on the same binary.
	reference      job
	referenceName  string  // in the target
	timesReference float64 // a minimum for rates, a maximum for latencies
}

// The clones come late, because their snapshot changes the cost of later writes to the volume. The
// wide volume comes last, because warm reads would load all of its files.
var diskRows = []row{
	{name: "4k write QD32 fsync=32", job: fsync32, ceph: true, timesP99: .5, limits: counts{diskWrites: 4}},
	{name: "4k write QD1 fsync=1", job: fsync1, ceph: true},
	{name: "4k write QD1", job: write1},
	{name: "4k write QD32", job: write32},
	{name: "4k write QD32 +flush", job: write32, withFlush: true},
	{name: "4k write QD32 long+flush", job: longWrite, withFlush: true},
	{name: "128k write QD16", job: largeWrite},
	{name: "128k write QD16 +flush", job: largeWrite, withFlush: true},
	{name: "1M write QD4 +flush", job: streamWrite, ceph: true, withFlush: true},
	{name: "4k 70/30 mix QD32 +flush", job: mixed, ceph: true, withFlush: true, limits: counts{diskWrites: 4}},
	{name: "4k read QD1 cold", job: coldRead1, ceph: true, limits: counts{switches: 16}},
	{name: "4k read QD32 cold", job: coldRead, ceph: true},
	{name: "128k read QD16 cold", job: largeCold},
	{name: "1M read QD4 cold", job: streamRead, ceph: true, timesPlain: .9},
	{name: "4k read QD1 warm", job: warmRead1},
	{name: "4k read QD32 warm", job: warmRead32, ceph: true},
	{name: "128k read QD16 warm", job: largeWarm},
	{name: "NBD 4k read QD32 warm", job: warmRead32.over(nbdFrontEnd)},
	{name: "iSCSI 4k read QD32 warm", job: warmRead32.over(iscsiFrontEnd)},
	{name: "iSCSI 4k read QD32 cold", job: coldRead.over(iscsiFrontEnd)},
	{name: "iSCSI 4k write QD32 durable", job: lunWrite, reference: lunCached, referenceName: "write-cache=on", timesReference: .6},
	{name: "NBD 4k 70/30 mix QD32 +flush", job: mixed.over(nbdFrontEnd), withFlush: true},
	{name: "16 logs", job: manyLogs, ceph: true, limits: counts{diskFlushes: .7}},
	{name: "16 volumes 70/30 QD1", job: manyMixed, ceph: true},
	{name: "1M write QD4 empty 1 TiB +flush", job: streamFill, withFlush: true},
	{name: "4k write QD32 empty 1 TiB +flush", job: emptyWrite, withFlush: true, limits: counts{diskFlushes: 2}},
	{name: "NBD mkfs and source tree", job: unpack},
	{name: "NBD pgbench", job: pgbench},
	{name: "NBD pgbench with snapshots", job: pgbenchRotating, reference: pgbench, referenceName: "undisturbed", timesReference: .8},
	{name: "4k write QD32 fresh clone", job: cloneWrite},
	{name: "1M read QD1 used clone", job: usedRead, reference: freshRead, referenceName: "fresh clone", timesReference: .5},
	{name: "4k write QD32 fsync=32 after a snapshot", job: layerWrite, limits: counts{diskFlushes: .4}},
	{name: "commits", job: commits},
	{name: "commits after a snapshot", job: commits.in(afterSnapshot), reference: commits, referenceName: "undisturbed", timesReference: .85},
	{name: "commits after an idle snapshot", job: commits.in(afterIdleSnapshot), reference: commits, referenceName: "undisturbed", timesReference: .85},
	{name: "commits during a deletion", job: commits.in(duringDeletion), reference: commits, referenceName: "undisturbed", timesReference: .8},
	{name: "8k write QD32 after an idle snapshot", job: commits.in(burstAfterIdleSnapshot), timesBaseline: 1.5},
	{name: "replicas merged by a deletion", job: commits.in(deletionAlone), timesBaseline: 2, limits: counts{diskFlushes: 5}},
	{name: "4k read QD32 across 512 GiB", job: wideRead},
	{name: "4k write QD32 fsync=32 across 512 GiB", job: wideWrite, limits: counts{diskFlushes: .6}},
	{name: "4k write QD32 fsync=32 across 512 GiB, idle", job: wideIdleWrite, timesBaseline: 1.5},
}

func diskSuite(ctx context.Context, c config) error {
	return compare(ctx, c, "Three replicas on one disk, over vhost-user-blk unless stated", layout{raw: c.rawFile, ceph: c.ceph}, diskRows)
}

var slowRows = []row{
	{name: "4k write QD32 fsync=32", job: fsync32},
	{name: "4k write QD1 fsync=1", job: fsync1},
	{name: "4k write QD32 long+flush", job: longWrite, withFlush: true},
	{name: "128k write QD16 long+flush", job: longLarge, withFlush: true},
	{name: "4k read QD32 cold", job: coldRead},
	{name: "cached reader p99 beside 4k fsync=32", job: lightCached.beside(&fsync32), reference: lightCached, timesReference: 3},
	{name: "cached reader p99 beside 128k writes", job: lightCached.beside(&largeWrite), reference: lightCached, timesReference: 3},
	{name: "cold reader p99 beside 4k fsync=32", job: lightCold.beside(&fsync32), reference: lightCold, timesReference: 3},
	{name: "cold reader p99 beside 128k writes", job: lightCold.beside(&largeWrite), reference: lightCold, timesReference: 3},
}

func slowDiskSuite(ctx context.Context, c config) error {
	return compare(ctx, c.shortened(), "Three replicas on three rotating disks", layout{slowDisks: 3}, overNBD(slowRows))
}

func oneSlowDiskSuite(ctx context.Context, c config) error {
	return compare(ctx, c.shortened(), "Three replicas, one of them on a rotating disk", layout{slowDisks: 1}, overNBD(slowRows))
}

func delaySuite(ctx context.Context, c config) error {
	var rows []row
	for _, r := range diskRows {
		selected := []job{fsync32, fsync1, write32, warmRead32}
		if r.withFlush {
			selected = []job{largeWrite}
		}
		if !slices.Contains(selected, r.job) {
			continue
		}
		for _, delay := range []time.Duration{200 * time.Microsecond, time.Millisecond} {
			delayed := row{name: fmt.Sprintf("%s, %v ms", r.name, delay.Seconds()*1000), job: r.job, withFlush: r.withFlush, reference: r.job}
			delayed.job.delay = delay
			rows = append(rows, delayed)
		}
	}
	return compare(ctx, c.shortened(), "Three replicas behind a relay that delays each round trip (reference: no delay)", layout{relayed: true}, overNBD(rows))
}

// overNBD returns the same rows with fio as the load generator, which can limit its rate and waits
// for slow hardware without a timeout.
func overNBD(rows []row) (changed []row) {
	for _, r := range rows {
		if r.job.frontEnd = nbdFrontEnd; r.reference != (job{}) {
			r.reference.frontEnd = nbdFrontEnd
		}
		changed = append(changed, r)
	}
	return changed
}

// shortened returns the defaults with which a round on slow hardware takes less than two minutes.
func (c config) shortened() config {
	if !c.given["size"] {
		c.size = 512 << 20
	}
	if !c.given["time"] {
		c.time = 2 * time.Second
	}
	if !c.given["long"] {
		c.long = 4 * time.Second
	}
	return c
}
