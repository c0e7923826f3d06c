package daemon

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/meta/monitoring/health"
)

// upkeepInterval is how often a daemon checks its services, and retries those that are not running.
const upkeepInterval = 3 * time.Second

// upkeep has the problems of a daemon that do not stop it, and reports them as conditions. Each
// check has its own goroutine, so that neither the status nor another check waits for a disk.
type upkeep struct {
	log *slog.Logger

	mu       sync.Mutex
	checks   int
	problems map[int]*metapb.HostProblem // by check
}

func newUpkeep(log *slog.Logger) *upkeep {
	return &upkeep{log: log, problems: map[int]*metapb.HostProblem{}}
}

// recording returns a function that runs a check, and keeps its result.
func (u *upkeep) recording(check func() *metapb.HostProblem) func() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.checks++
	id := u.checks
	return func() {
		p := check()
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.problems[id] = p; p == nil {
			delete(u.problems, id)
		}
	}
}

// watch repeats a check until the context ends. The check returns the present problem, or nil.
func (u *upkeep) watch(ctx context.Context, interval time.Duration, check func() *metapb.HostProblem) {
	now := make(chan struct{}, 1)
	retry.Wake(now)
	go retry.Every(ctx.Done(), interval, now, u.recording(check))
}

// keep calls ensure now and then regularly, until stop has returned. ensure starts a service unless
// it is running, and returns why it is not.
func (u *upkeep) keep(service, advice string, ensure func() error) (stop func() error) {
	check := u.recording(u.serviceCheck(service, advice, ensure))
	check()
	end := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for retry.Wait(end, upkeepInterval) {
			check()
		}
	})
	return sync.OnceValue(func() error {
		close(end)
		running.Wait()
		return nil
	})
}

// start is keep for a service that runs once it has started. stop closes it.
func (u *upkeep) start(service, advice string, start func() (stop func() error, err error)) (stop func() error) {
	var stopService func() error
	stopTrying := u.keep(service, advice, func() (err error) {
		if stopService == nil {
			stopService, err = start()
		}
		return err
	})
	return func() error {
		if err := stopTrying(); stopService == nil {
			return err
		}
		return stopService()
	}
}

// observe is keep for a service that retries by itself, or cannot be restarted.
func (u *upkeep) observe(ctx context.Context, service, advice string, failure func() error) {
	u.watch(ctx, upkeepInterval, u.serviceCheck(service, advice, failure))
}

// serviceCheck returns a check that also logs each change.
func (u *upkeep) serviceCheck(service, advice string, ensure func() error) func() *metapb.HostProblem {
	last := ""
	return func() *metapb.HostProblem {
		err := ensure()
		if err == nil {
			if last != "" {
				u.log.Info("service is running", "service", service)
			}
			last = ""
			return nil
		}
		if err.Error() != last {
			u.log.Warn("service is not running", "service", service, "error", err, "advice", advice)
		}
		last = err.Error()
		return &metapb.HostProblem{Code: catalog.ServiceDown.String(), Subject: daemons.Literal(service), What: daemons.Literal(last),
			Advice: daemons.Literal(advice)}
	}
}

// report adds the problems to an answer to the leader's probe.
func (u *upkeep) report(v *metapb.Vitals) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(u.problems)) {
		v.Problems = append(v.Problems, u.problems[id])
	}
}

// conditions replaces report in the process of the only metadata server, which answers no probes.
func (u *upkeep) conditions(host string) health.Source {
	return func(_ *fsm.View, add func(health.Condition)) {
		var v metapb.Vitals
		u.report(&v)
		for _, p := range v.Problems {
			if c, known := daemons.ConditionOf(host, p); known {
				add(c)
			}
		}
	}
}
