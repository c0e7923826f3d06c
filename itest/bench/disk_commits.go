package main

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"math/rand/v2"
	"runtime"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/target/vhost/vhosttest"
)

// scene is what happens to the volume of the model database.
type scene string

const (
	undisturbed       scene = "commits"
	afterSnapshot     scene = "commits after a snapshot"
	afterIdleSnapshot scene = "commits after an idle snapshot"
	duringDeletion    scene = "commits during a deletion"
	deletionAlone     scene = "deletion" // Its requests are the merged replicas.

	burstAfterIdleSnapshot scene = "writes after an idle snapshot"
)

func (j job) in(s scene) job {
	j.scene = s
	return j
}

const (
	tableBytes  = 32 << 30
	tableStride = 1 << 20
	logBytes    = 16 << 20
	pageBytes   = 8 << 10
	// sceneCommits change 64 KiB of each chunk on average.
	sceneCommits = 4096
	fillDepth    = 32
)

// modelDatabase writes like a database. Each commit is a write to the log and a flush, beside the
// write of a random page.
type modelDatabase struct {
	queue     *vhosttest.Queue
	latencies []time.Duration // of the commits
}

// withDatabase keeps the volume open while use runs.
func (s *site) withDatabase(ctx context.Context, use func(*modelDatabase) error) (err error) {
	guest, err := vhosttest.New(vhosttest.Options{SlotBytes: pageBytes})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, guest.Close()) }()
	if err := s.connect(ctx, guest, tableVolume.name()); err != nil {
		return err
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(max(2, runtime.NumCPU()/4))) // see runVhost
	return use(&modelDatabase{queue: guest.Queues[0]})
}

// write writes new data to n pages at once, and flushes them.
func (d *modelDatabase) write(n int64, offset func(i int64) int64) error {
	var i int64
	err := d.queue.Run(int(min(n, fillDepth)), func(slot int) (r vhosttest.Request, more bool) {
		if more = i < n; more {
			_, _ = cryptorand.Read(d.queue.Data(slot)[:pageBytes]) // It never fails.
			r = vhosttest.Request{Type: vhosttest.Write, Offset: offset(i), Length: pageBytes}
			i++
		}
		return r, more
	}, nil)
	if err != nil {
		return err
	}
	return flushQueue(d.queue)
}

func (d *modelDatabase) fill() error {
	return errors.Join(d.write(tableBytes/tableStride, func(i int64) int64 { return i * tableStride }),
		d.write(logBytes/pageBytes, func(i int64) int64 { return tableBytes + i*pageBytes }))
}

// activate puts all chunks into the activity logs.
func (d *modelDatabase) activate() error {
	return d.write(tableBytes/fsm.DefaultChunkSize+1, func(i int64) int64 { return i * fsm.DefaultChunkSize })
}

// commitUntil commits until done returns true.
func (d *modelDatabase) commitUntil(done func() bool) error {
	for d.latencies = nil; !done(); {
		began := time.Now()
		offsets := [...]int64{tableBytes + int64(len(d.latencies))*pageBytes%logBytes, rand.Int64N(tableBytes/tableStride) * tableStride}
		if err := d.write(int64(len(offsets)), func(i int64) int64 { return offsets[i] }); err != nil {
			return err
		}
		d.latencies = append(d.latencies, time.Since(began))
	}
	return nil
}

func (d *modelDatabase) commit() error {
	return d.commitUntil(func() bool { return len(d.latencies) == sceneCommits })
}

// burst writes as many pages as commit does, many at once, and flushes only at the end.
func (d *modelDatabase) burst() (work, error) {
	began := time.Now()
	err := d.write(sceneCommits, func(int64) int64 { return rand.Int64N(tableBytes/tableStride) * tableStride })
	return work{requests: sceneCommits, writes: sceneCommits, runtime: time.Since(began)}, err
}

// measured runs commits, and returns their work.
func (s *site) measured(d *modelDatabase, commit func() error) (work, error) {
	return s.counted(func() (work, error) {
		began := time.Now()
		err := commit()
		n := int64(len(d.latencies))
		return work{requests: n, writes: n, runtime: time.Since(began), p99: percentile(d.latencies, 99)}, err
	})
}

// runScene leaves the volume without a snapshot.
func (s *site) runScene(ctx context.Context, what scene) (w work, err error) {
	if what == afterIdleSnapshot || what == burstAfterIdleSnapshot {
		if err := errors.Join(s.awaitClosed(ctx, tableVolume), s.snapshotTable(ctx)); err != nil {
			return w, err
		}
	}
	err = s.withDatabase(ctx, func(d *modelDatabase) (err error) {
		if what == burstAfterIdleSnapshot {
			w, err = s.counted(d.burst)
			return err
		}
		if what != afterIdleSnapshot {
			err = d.activate()
		}
		if err == nil && what != afterIdleSnapshot && what != undisturbed {
			err = s.snapshotTable(ctx)
		}
		if err == nil {
			w, err = s.measured(d, d.commit)
		}
		if err == nil && what == duringDeletion {
			w, err = s.measured(d, func() error { return s.commitDuringDeletion(ctx, d) })
		}
		return err
	})
	switch {
	case err != nil || what == undisturbed || what == duringDeletion:
	case what == deletionAlone:
		if err = s.awaitClosed(ctx, tableVolume); err == nil {
			w, err = s.counted(func() (work, error) { return s.deleteSnapshot(ctx) })
		}
	default:
		_, err = s.deleteSnapshot(ctx)
	}
	return w, err
}

func (s *site) commitDuringDeletion(ctx context.Context, d *modelDatabase) error {
	deleting, deleted := context.WithCancel(ctx)
	var deletion errgroup.Group
	deletion.Go(func() error {
		defer deleted()
		_, err := s.deleteSnapshot(ctx)
		return err
	})
	return errors.Join(d.commitUntil(func() bool { return deleting.Err() != nil }), deletion.Wait())
}

func (s *site) snapshotTable(ctx context.Context) error {
	_, err := s.cluster.Run(ctx, "snapshot", "create", tableVolume.name(), "--name", "scene")
	return err
}

// deleteSnapshot returns when all replicas are merged.
func (s *site) deleteSnapshot(ctx context.Context) (w work, err error) {
	before, err := s.mergedReplicas(ctx)
	if err != nil {
		return w, err
	}
	began := time.Now()
	if _, err := s.cluster.Run(ctx, "snapshot", "delete", tableVolume.name()+"@scene", "--yes"); err != nil {
		return w, err
	}
	if err := s.cluster.AwaitFile(ctx, "/"+tableVolume.name(), settleTimeout, func(f *metapb.FileInfo) bool { return len(f.Layers) == 1 }); err != nil {
		return w, err
	}
	w.runtime = time.Since(began)
	after, err := s.mergedReplicas(ctx)
	w.requests, w.writes = after-before, after-before
	return w, err
}

func (s *site) mergedReplicas(ctx context.Context) (total int64, err error) {
	for _, p := range s.cluster.CS {
		n, readErr := p.Metric(ctx, "pstorage_cs_folded_replicas_total")
		total, err = total+int64(n), errors.Join(err, readErr)
	}
	return total, err
}

// awaitClosed waits until the front end has closed a volume, which makes its chunks idle.
func (s *site) awaitClosed(ctx context.Context, v volume) error {
	return s.cluster.AwaitFile(ctx, "/"+v.name(), settleTimeout, func(f *metapb.FileInfo) bool { return f.Holder == "" })
}
