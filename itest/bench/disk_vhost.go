package main

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/target/vhost/exports"
	"pstorage/target/vhost/vhosttest"
)

// runVhost runs a job over vhost-user-blk, with one queue. The socket is below the cluster's
// directory, which is the root of its daemons.
func (s *site) runVhost(ctx context.Context, c config, j job, duration time.Duration) (w work, err error) {
	if _, err := s.cluster.Run(ctx, "vhost", "export", s.volumeName(j.volume)); err != nil {
		return w, err
	}
	guest, err := vhosttest.New(vhosttest.Options{SlotBytes: j.block})
	if err != nil {
		return w, err
	}
	defer func() { err = errors.Join(err, guest.Close()) }()
	if err := guest.Connect(filepath.Join(exports.Dir(s.cluster.Dir, cluster.Name), s.volumeName(j.volume)+".sock")); err != nil {
		return w, err
	}
	queue := guest.Queues[0]
	for slot := range j.depth {
		_, _ = cryptorand.Read(queue.Data(slot)) // It never fails.
	}
	began := time.Now()
	p := newPattern(j, j.volume.size(c), began.Add(duration))
	if err := queue.Run(j.depth, p.next, p.done); err != nil {
		return w, err
	}
	if j.writes() {
		if status, err := queue.Do(vhosttest.Request{Type: vhosttest.Flush}); err != nil || status != vhosttest.OK {
			return w, errors.Join(fmt.Errorf("the final flush has failed with status %d", status), err)
		}
	}
	return p.work(time.Since(began)), nil
}

// pattern generates the requests that fio sends for a job, and records their latencies.
type pattern struct {
	job      job
	blocks   int64
	deadline time.Time

	inflight       []issued // by slot
	reads, writes  int64    // issued
	flushCompleted bool     // The last completed request was a flush.
	latencies      map[uint32][]time.Duration
}

type issued struct {
	kind uint32
	at   time.Time
}

func newPattern(j job, size int64, deadline time.Time) *pattern {
	return &pattern{job: j, blocks: size / int64(j.block), deadline: deadline,
		inflight: make([]issued, j.depth), latencies: map[uint32][]time.Duration{}}
}

func (p *pattern) next(slot int) (r vhosttest.Request, more bool) {
	now, count := time.Now(), p.reads+p.writes
	passEnded := p.job.onePass() && count >= p.blocks
	if passEnded || now.After(p.deadline) {
		return r, false
	}
	if r.Type = p.nextType(); r.Type != vhosttest.Flush {
		block := count % p.blocks
		if strings.HasPrefix(p.job.rw, "rand") {
			block = rand.Int64N(p.blocks)
		}
		r.Offset, r.Length = block*int64(p.job.block), int64(p.job.block)
	}
	p.inflight[slot] = issued{r.Type, now}
	return r, true
}

// nextType chooses the type of a request, and counts it. Like fio 3.33, it fills each free slot
// with a flush that is due until a flush completes.
func (p *pattern) nextType() uint32 {
	flushDue := p.job.fsync > 0 && p.writes > 0 && p.writes%int64(p.job.fsync) == 0
	switch {
	case flushDue && !p.flushCompleted:
		return vhosttest.Flush
	case rand.IntN(100) < p.job.readPercent():
		p.reads++
		return vhosttest.Read
	}
	p.writes++
	return vhosttest.Write
}

func (p *pattern) done(slot int) {
	r := p.inflight[slot]
	p.latencies[r.kind] = append(p.latencies[r.kind], time.Since(r.at))
	p.flushCompleted = r.kind == vhosttest.Flush
}

func (p *pattern) work(runtime time.Duration) work {
	return work{requests: p.reads + p.writes, runtime: runtime, flush: percentile(p.latencies[vhosttest.Flush], 100),
		p99: max(percentile(p.latencies[vhosttest.Read], 99), percentile(p.latencies[vhosttest.Write], 99))}
}

// percentile sorts latencies and returns a percentile, or 0 if there are none.
func percentile(latencies []time.Duration, percent int) time.Duration {
	if len(latencies) == 0 {
		return 0
	}
	slices.Sort(latencies)
	return latencies[(len(latencies)*percent+99)/100-1]
}
