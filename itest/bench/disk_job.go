package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pstorage/internal/retry"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/workload"
)

// frontEnd is the protocol over which a job runs.
type frontEnd int

const (
	vhostFrontEnd frontEnd = iota
	nbdFrontEnd
	iscsiFrontEnd
)

// job is one run of a load, together with the conditions under which it runs.
type job struct {
	rw                  string // fio's name for the access pattern
	block, depth, fsync int
	app                 string // It runs this application instead.
	frontEnd            frontEnd
	volume              volume
	long                bool          // It runs once, for the time of -long.
	warm                bool          // It reads cached data. Other reads begin with an empty cache.
	writeCache          bool          // Its LUN acknowledges writes before they are durable.
	snapshot            bool          // It follows a snapshot of the idle volume.
	idle                bool          // No chunk of its volume is in an activity log at first.
	rotating            bool          // Snapshots are taken and deleted meanwhile.
	scene               scene         // It runs the model of a database instead.
	neighbor            *job          // It saturates the disks meanwhile.
	delay               time.Duration // of the network
}

const (
	lightIOPS = 100
	// neighborLead is how long the neighbor writes before the light reader starts.
	neighborLead = time.Second
	// slowTimeout is how long after its planned end a job may wait for slow disks. Then the disks
	// become fast, so that a collapse does not take minutes.
	slowTimeout = 6 * time.Second
)

// readPercent returns the share of reads among the requests of an access pattern.
func (j job) readPercent() int {
	switch j.rw {
	case "read", "randread":
		return 100
	case "randrw":
		return 70
	}
	return 0
}

func (j job) reads() bool  { return j.readPercent() > 0 }
func (j job) writes() bool { return j.readPercent() < 100 }

// onePass reports whether a job stops after it has read the volume's size, because a second pass
// would be warm.
func (j job) onePass() bool { return !j.writes() && !j.warm }

func (j job) over(f frontEnd) job {
	j.frontEnd = f
	return j
}

func (j job) beside(neighbor *job) job {
	j.neighbor = neighbor
	return j
}

func (j job) String() string {
	text := cmp.Or(j.app, string(j.scene), fmt.Sprintf("%dk %s QD%d", j.block>>10, j.rw, j.depth))
	add := func(applies bool, word any) {
		if applies {
			text += fmt.Sprint(" ", word)
		}
	}
	add(j.fsync > 0, fmt.Sprint("fsync=", j.fsync))
	add(j.volume != mainVolume, j.volume.name())
	add(j.long, "long")
	add(j.warm, "warm")
	add(j.snapshot, "snapshot")
	add(j.idle, "idle")
	add(j.rotating, "with snapshots")
	add(j.frontEnd == nbdFrontEnd, "NBD")
	add(j.frontEnd == iscsiFrontEnd, "iSCSI")
	add(j.writeCache, "cached")
	add(j.delay > 0, j.delay)
	add(j.neighbor != nil, fmt.Sprint("beside ", j.neighbor))
	return text
}

// outcome is the result of one run of a job.
type outcome struct {
	iops        float64 // without the final flush
	flushedIOPS float64 // with the final flush
	p99         time.Duration
	flush       time.Duration // the longest one
	written     int64         // bytes
	cutShort    bool          // The job ran into slowTimeout.
	counts
	observed
}

func (o outcome) String() string {
	text := fmt.Sprintf("%7.0f IOPS  p99 %7.2f ms  flush %5.2f s  %v  RSS %d MB", o.iops, p99Millis(o), o.flush.Seconds(), o.counts, o.rss/1e6)
	return strings.Join(append([]string{text}, o.remarks()...), "  ")
}

func (o outcome) remarks() (list []string) {
	if o.blocked {
		list = append(list, "blocked")
	}
	if o.dropped > 0 {
		list = append(list, fmt.Sprintf("dropped %.0f", o.dropped))
	}
	if o.cutShort {
		list = append(list, "cut short")
	}
	return list
}

// measure prepares the site for a job, runs it, and cleans up after it.
func (s *site) measure(ctx context.Context, c config, j job) (o outcome, err error) {
	if err := s.provide(ctx, c, j.volume); err != nil {
		return o, err
	}
	if j.snapshot && s.cluster != nil {
		if _, err := s.cluster.Run(ctx, "snapshot", "create", j.volume.name(), "--name", fmt.Sprint("round", len(s.outcomes[j]))); err != nil {
			return o, err
		}
	}
	unix.Sync() // Dirty pages of the previous contender must not burden this one.
	if err := errors.Join(s.warmUp(ctx, c, j), s.awaitUnblocked(ctx), s.prepareCache(ctx, j)); err != nil {
		return o, err
	}
	_, duration := c.schedule(j)
	before := s.diskStatistic(sectorsWrittenField)
	if o, err = s.runSlowly(ctx, c, j, duration); err != nil {
		return o, err
	}
	if o.written > 0 {
		unix.Sync() // Deferred writes count too.
		o.diskWrites = per((s.diskStatistic(sectorsWrittenField)-before)*sectorSize, o.written)
	}
	if s.cluster == nil {
		return o, nil
	}
	return o, s.cluster.WaitWhole(ctx, settleTimeout)
}

// runSlowly runs a job with the delays of the disks and the network enabled, and watches the
// cluster meanwhile.
func (s *site) runSlowly(ctx context.Context, c config, j job, duration time.Duration) (o outcome, err error) {
	if len(s.disks) > 0 { // The counter of dropped replicas exists only while a volume is open.
		client, err := nbd.Connect(s.uri(mainVolume))
		if err != nil {
			return o, err
		}
		defer client.Close()
	}
	s.relay.SetDelay(j.delay)
	defer s.relay.SetDelay(0)
	if err := s.setSlow(true); err != nil {
		return o, err
	}
	restored := make(chan error, 1)
	restore := func() { restored <- s.setSlow(false) }
	timeout := time.AfterFunc(duration+slowTimeout, restore)
	stop := s.watch(ctx)
	o, err = s.runWithNeighbor(ctx, c, j, duration)
	seen, watchErr := stop()
	if timeout.Stop() {
		restore()
	} else {
		o.cutShort = len(s.disks) > 0
	}
	o.observed = seen
	return o, errors.Join(err, watchErr, <-restored)
}

func (s *site) runWithNeighbor(ctx context.Context, c config, j job, duration time.Duration) (o outcome, err error) {
	var neighbor errgroup.Group
	if j.neighbor != nil {
		neighbor.Go(func() error {
			_, err := s.run(ctx, c, j.neighbor.over(j.frontEnd), duration+neighborLead*3/2)
			return err
		})
		err = retry.Sleep(ctx, neighborLead)
	}
	if err == nil {
		o, err = s.run(ctx, c, j, duration)
	}
	if j.neighbor != nil { // The neighbor's final flush is of no interest.
		err = errors.Join(err, s.setSlow(false))
	}
	return o, errors.Join(err, neighbor.Wait())
}

// work is the result of a load generator.
type work struct {
	requests int64 // reads and writes, files, or transactions
	writes   int64
	consumed counters
	runtime  time.Duration // including the final flush
	p99      time.Duration // of the reads or of the writes, whichever is higher
	flush    time.Duration // the longest one before the final flush
}

// run runs a job. With end_fsync, fio sends one flush after the last write has completed. It
// includes that flush in the runtime but does not time it, so the flush is taken to be the time
// beyond the planned duration. That overstates it by the latency of the last writes.
func (s *site) run(ctx context.Context, c config, j job, duration time.Duration) (o outcome, err error) {
	w, err := s.generate(ctx, c, j, duration)
	if err != nil {
		return o, err
	}
	requests := float64(max(w.requests, 1))
	o = outcome{flushedIOPS: requests / w.runtime.Seconds(), p99: w.p99, flush: w.flush, written: w.writes * int64(j.block), counts: w.counts(j)}
	o.iops = o.flushedIOPS
	if w.writes > 0 && j.fsync == 0 && j.scene == "" {
		o.iops, o.flush = requests/duration.Seconds(), max(0, w.runtime-duration)
	}
	return o, err
}

func (s *site) generate(ctx context.Context, c config, j job, duration time.Duration) (work, error) {
	if j.scene != "" {
		return s.runScene(ctx, j.scene)
	}
	if j.frontEnd == vhostFrontEnd && s.name != rawName {
		return s.runVhost(ctx, c, j, duration)
	}
	if j.frontEnd == iscsiFrontEnd {
		return s.runISCSI(ctx, c, j, duration)
	}
	return s.counted(func() (work, error) {
		switch {
		case j.app == unpackApp:
			return s.runUnpack(ctx, c, j.volume)
		case j.app == pgbenchApp:
			return s.runPgbench(ctx, j, duration)
		}
		return s.runFio(ctx, c, j, duration)
	})
}

func (s *site) runFio(ctx context.Context, c config, j job, duration time.Duration) (work, error) {
	dir, err := os.MkdirTemp(s.dir, "fio")
	if err != nil {
		return work{}, err
	}
	r, err := workload.Fio(ctx, dir, append((&contender{uri: s.uri(j.volume)}).fioEngine(), j.arguments(c, duration)...)...)
	return work{requests: (r.Read + r.Written) / int64(j.block), writes: r.Written / int64(j.block),
		runtime: r.Runtime, p99: max(r.P99, r.ReadP99), flush: r.LongestFlush}, err
}

func (j job) arguments(c config, duration time.Duration) []string {
	args := []string{"--name=j", "--rw=" + j.rw, fmt.Sprint("--bs=", j.block), fmt.Sprint("--iodepth=", j.depth), fmt.Sprint("--fsync=", j.fsync),
		fmt.Sprint("--size=", j.volume.size(c)), fmt.Sprintf("--runtime=%dms", duration.Milliseconds()), "--norandommap", "--randrepeat=0"}
	if j.writes() {
		args = append(args, "--end_fsync=1")
	}
	if j.writes() && j.reads() {
		args = append(args, fmt.Sprint("--rwmixread=", j.readPercent()))
	}
	if !j.onePass() {
		args = append(args, "--time_based")
	}
	if j.volume == lightVolume {
		args = append(args, fmt.Sprint("--rate_iops=", lightIOPS))
	}
	return args
}
