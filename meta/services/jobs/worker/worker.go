// Package worker runs the jobs that the leader assigns (package jobs).
//
// The goroutine of Run polls the leader and owns the list of jobs. Each job has a goroutine, which
// shares only atomic values and a channel with it. Jobs continue while no leader is reachable.
//
// A job that makes no progress is reported as stalled, and fails at its deadline (package stall).
// It then frees its slot, even if it hangs in a system call. It does not run again in this process
// until that attempt has returned.
package worker

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/retry"
	"pstorage/internal/stall"
	"pstorage/meta/metapb"
)

const (
	heartbeatInterval = time.Second
	pollTimeout       = 5 * time.Second
	leaveTimeout      = 500 * time.Millisecond
	// stopTimeout is how long Run waits for its jobs to stop. One may hang in an unresponsive mount.
	stopTimeout = 5 * time.Second
	// refusedPause is the interval between polls while this host may not run jobs.
	refusedPause = 20 * time.Second
	maxError     = 1000
	// defaultTimeout is the Timeout of a handler that has none.
	defaultTimeout = 15 * time.Minute
	// stalledShare is the part of its Timeout after which a job is reported as stalled.
	stalledShare = 5
)

// Handler runs the jobs of one kind.
type Handler struct {
	// Slots is how many of them a host runs at once.
	Slots int
	// Run makes one attempt, and returns soon after the context ends. Its error is shown to
	// administrators, so it must not contain secrets.
	Run func(ctx context.Context, spec []byte, progress func(done, total int64)) error
	// Timeout is how long an attempt may go without progress, which is a change of what it passes to
	// progress or a call of stall.Progress. The default is 15 minutes.
	Timeout time.Duration
	// Stalled, if not nil, records the failure of an attempt that has missed that deadline.
	Stalled func(ctx context.Context, spec []byte, cause error)
}

var errStillHangs = fmt.Errorf("%w: an earlier attempt on this host has not returned", stall.Err)

// Config describes a worker.
type Config struct {
	Host     string
	Handlers map[string]Handler // by kind
	Poll     func(context.Context, *metapb.PollRequest) (*metapb.PollReply, error)
	Logger   *slog.Logger
}

type worker struct {
	Config
	id       string
	sequence uint64
	jobs     []*job
	wake     chan struct{}
	previous []*job // the forgotten jobs whose work had not returned
}

type job struct {
	order       *metapb.JobOrder
	started     time.Time
	stop        context.CancelFunc
	work        *stall.Work
	timeout     time.Duration
	done, total atomic.Int64

	ended    chan struct{} // closed after the fields below are set
	failure  string
	declined bool
	stopped  bool // it has no result
}

// Run works until the context ends. It then stops its jobs and returns them to the leader.
func Run(ctx context.Context, config Config) {
	w := &worker{Config: config, id: rand.Text(), wake: make(chan struct{}, 1)}
	for ctx.Err() == nil {
		pause := time.NewTimer(w.poll(ctx))
		select {
		case <-pause.C:
		case <-w.wake:
		case <-ctx.Done():
		}
		pause.Stop()
	}
	w.leave(context.WithoutCancel(ctx))
}

// poll sends one heartbeat, follows the reply, and returns the pause until the next one.
func (w *worker) poll(ctx context.Context) time.Duration {
	request, ended := w.request()
	limited, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	reply, err := w.Poll(limited, request)
	if len(w.jobs) == 0 && status.Code(err) == codes.PermissionDenied {
		return refusedPause
	} else if err != nil {
		return heartbeatInterval
	}
	w.jobs = slices.DeleteFunc(w.jobs, func(j *job) bool { return slices.Contains(ended, j) })
	w.previous = slices.DeleteFunc(append(w.previous, ended...), (*job).hasReturned)
	for _, order := range reply.Stop {
		if j := find(w.jobs, order); j != nil {
			j.stop()
		}
	}
	for _, order := range reply.Start {
		if handler, known := w.Handlers[order.Kind]; known && find(w.jobs, order) == nil {
			w.start(ctx, handler, order)
		}
	}
	if len(w.jobs) > 0 {
		return heartbeatInterval
	}
	return max(heartbeatInterval, time.Duration(reply.PauseMs)*time.Millisecond)
}

// request returns the next heartbeat, and the jobs that can be forgotten once it is answered.
func (w *worker) request() (_ *metapb.PollRequest, ended []*job) {
	w.sequence++
	request := &metapb.PollRequest{Worker: w.id, Sequence: w.sequence, Host: w.Host, Slots: map[string]uint32{}}
	for kind, handler := range w.Handlers {
		request.Slots[kind] = uint32(handler.Slots)
	}
	for _, j := range w.jobs {
		report := &metapb.JobReport{Kind: j.order.Kind, Key: j.order.Key, Title: j.order.Title,
			Done: j.done.Load(), Total: j.total.Load(), ElapsedMs: time.Since(j.started).Milliseconds()}
		select {
		case <-j.ended:
			if ended = append(ended, j); j.stopped {
				continue
			}
			report.Finished, report.Error, report.Declined = true, j.failure, j.declined
		default:
			if limit := j.timeout / stalledShare; j.work.Idle() >= limit {
				report.Error = stall.After(limit).Error()
			}
		}
		request.Jobs = append(request.Jobs, report)
	}
	return request, ended
}

func (j *job) hasReturned() bool {
	select {
	case <-j.work.Ended():
		return true
	default:
		return false
	}
}

func find(jobs []*job, order *metapb.JobOrder) *job {
	for _, j := range jobs {
		if j.order.Kind == order.Kind && j.order.Key == order.Key {
			return j
		}
	}
	return nil
}

func (w *worker) start(ctx context.Context, handler Handler, order *metapb.JobOrder) {
	ctx, stop := context.WithCancel(context.WithValue(ctx, mayDeclineKey{}, order.MayDecline))
	j := &job{order: order, started: time.Now(), stop: stop, timeout: cmp.Or(handler.Timeout, defaultTimeout), ended: make(chan struct{})}
	earlier := find(w.previous, order)
	j.work = stall.Start(ctx, func(ctx context.Context) error { return w.attempt(ctx, handler, j, earlier) })
	w.jobs = append(w.jobs, j)
	go func() {
		defer retry.Wake(w.wake)
		defer close(j.ended)
		defer stop()
		err := j.work.Wait(j.timeout)
		if j.declined = IsDeclined(err); errors.Is(err, stall.Err) && !j.declined && handler.Stalled != nil && ctx.Err() == nil {
			limited, cancel := context.WithTimeout(ctx, stall.Grace)
			defer cancel()
			handler.Stalled(limited, order.Spec, err)
		}
		switch {
		case err == nil:
			w.Logger.Debug("job completed", "job", order.Title, "duration", time.Since(j.started))
		case ctx.Err() != nil:
			j.stopped = true
			w.Logger.Info("job stopped", "job", order.Title)
		default:
			text := cmp.Or(err.Error(), "unknown error")
			j.failure = strings.ToValidUTF8(text[:min(len(text), maxError)], "?")
			if j.declined {
				w.Logger.Info("leaving the job to another host", "job", order.Title, "reason", err)
			} else {
				w.Logger.Warn("job failed", "job", order.Title, "error", err)
			}
		}
	}()
}

// attempt converts a panic to an error, because the process also serves volumes. earlier is an
// abandoned attempt at the job, or nil.
func (w *worker) attempt(ctx context.Context, handler Handler, j, earlier *job) (err error) {
	if earlier != nil {
		select {
		case <-earlier.work.Ended():
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(stall.Grace):
			return errStillHangs
		}
	}
	defer func() {
		if r := recover(); r != nil {
			w.Logger.Error("assertion failed in a job", "job", j.order.Title, "panic", r, "stack", string(debug.Stack()))
			err = fmt.Errorf("internal error: %v", r)
		}
	}()
	return handler.Run(ctx, j.order.Spec, func(done, total int64) {
		if j.total.Store(total); j.done.Swap(done) != done {
			stall.Progress(ctx)
		}
	})
}

// leave lets the leader reassign the jobs at once. If that fails, it does so after a timeout.
func (w *worker) leave(ctx context.Context) {
	if len(w.jobs) == 0 {
		return
	}
	stopping, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	for _, j := range w.jobs {
		select {
		case <-j.ended:
		case <-stopping.Done():
		}
	}
	request, _ := w.request()
	request.Leaving = true
	ctx, cancel = context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	_, _ = w.Poll(ctx, request)
}
