package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"pstorage/itest/harness/eventually"
)

// watchInterval is long enough for the polling not to disturb the measurement.
const watchInterval = 500 * time.Millisecond

// observed is the worst state of a cluster during a run.
type observed struct {
	blocked  bool
	dropped  float64 // replicas; counted only with slow disks
	rss, pss uint64  // bytes of all daemons together
}

// watch polls the cluster until stop is called, and once more then.
func (s *site) watch(ctx context.Context) (stop func() (observed, error)) {
	var worst observed
	if s.cluster == nil {
		return func() (observed, error) { return worst, nil }
	}
	first, err := s.observe(ctx)
	stopping, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for last := false; !last && err == nil; {
			select {
			case <-stopping:
				last = true
			case <-time.After(watchInterval):
			}
			var now observed
			now, err = s.observe(ctx)
			now.dropped -= first.dropped
			worst = worst.worse(now)
		}
	}()
	return func() (observed, error) {
		close(stopping)
		<-stopped
		return worst, err
	}
}

// awaitUnblocked waits until the cluster no longer reports a stall of the previous run.
func (s *site) awaitUnblocked(ctx context.Context) error {
	if s.cluster == nil {
		return nil
	}
	return eventually.Within(ctx, settleTimeout, watchInterval, func(ctx context.Context) error {
		if o, err := s.observe(ctx); err != nil || !o.blocked {
			return eventually.Abort(err)
		}
		return errors.New("the cluster remains blocked")
	})
}

func (o observed) worse(other observed) observed {
	return observed{o.blocked || other.blocked, max(o.dropped, other.dropped), max(o.rss, other.rss), max(o.pss, other.pss)}
}

func (s *site) observe(ctx context.Context) (o observed, err error) {
	blocked, err := s.cluster.MDS[0].Metric(ctx, `pstorage_mds_health{health="blocked"}`)
	o.blocked = blocked > 0
	if err == nil && len(s.disks) > 0 {
		o.dropped, err = s.cluster.Targets.Metric(ctx, "pstorage_volume_replicas_dropped_total")
	}
	for _, p := range s.cluster.Processes() {
		kib, readErr := procFields(p.PID(), "smaps_rollup")
		o.rss, o.pss, err = o.rss+kib["Rss"]<<10, o.pss+kib["Pss"]<<10, errors.Join(err, readErr)
	}
	return o, err
}

// procFields returns the numbers of a file in /proc/PID whose lines have the form "name: number".
func procFields(pid int, file string) (map[string]uint64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	fields := map[string]uint64{}
	for line := range strings.Lines(string(text)) {
		var value uint64
		name, rest, _ := strings.Cut(line, ":")
		if _, err := fmt.Sscan(rest, &value); err == nil {
			fields[name] = value
		}
	}
	return fields, err
}
