package upgrade

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"pstorage/internal/retry"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// decisionTime limits the time from asking for the lock to the restart, and restartTime the
	// restart. Together they are well within lockTime.
	decisionTime = time.Minute
	restartTime  = 3 * time.Minute
	// serverSettleTime is how long the lock is kept after a restart: until then the leader may
	// still report what it knew of the old process.
	serverSettleTime = 4 * time.Second
	// frontEndSettleTime lets initiators log in again before another of their paths goes away.
	frontEndSettleTime = 15 * time.Second
)

var (
	// ErrNotNow: the cluster could not spare the daemon before the context ended.
	ErrNotNow = errors.New("the daemon cannot be restarted safely now")
	// ErrWouldPause: there are lasting obstacles, and pauses were not allowed.
	ErrWouldPause = errors.New("a restart would pause I/O")
)

// Host restarts the daemons of this machine.
type Host struct {
	Cluster    Cluster
	Name       string // shown to those who wait for it
	Version    string // that is installed
	AllowPause bool   // ignore lasting obstacles
	// Waiting is called whenever the reason for waiting changes.
	Waiting func(reason string)
}

// Restart waits until the cluster can spare a daemon of a kind, and all daemons that come before it
// have the installed version. Then it calls restart, with the lock. It waits for a cluster that is
// down, too. When ctx ends, it stops waiting, but finishes a restart that has begun.
//
// Errors are ErrNotNow, ErrWouldPause, those of restart, and refusals by the metadata servers.
func (h Host) Restart(ctx context.Context, kind Kind, restart func(context.Context) error) error {
	said := "no metadata server has responded"
	for {
		s, obstacles, err := h.look(ctx, kind, false)
		if err == nil && len(obstacles) == 0 {
			var done bool
			if done, obstacles, err = h.attempt(ctx, kind, restart); done {
				return err
			}
		}
		reason := Describe(obstacles)
		switch {
		case ctx.Err() != nil:
			return fmt.Errorf("%w: %s", ErrNotNow, said)
		case errors.Is(err, errLocked):
			reason = err.Error()
		case Unreachable(err):
			reason = "the cluster has no leader"
		case err != nil:
			return err
		case len(Passing(obstacles)) < len(obstacles):
			return fmt.Errorf("%w: %s", ErrWouldPause, reason)
		}
		if reason != said {
			said = reason
			h.Waiting(reason)
		}
		if retry.Sleep(ctx, s.Interval()) != nil {
			return fmt.Errorf("%w: %s", ErrNotNow, said)
		}
	}
}

// look returns what keeps a daemon from being restarted. locked says that this host has the lock.
func (h Host) look(ctx context.Context, kind Kind, locked bool) (State, []Obstacle, error) {
	s, err := h.Cluster.Read(ctx)
	if err != nil {
		return s, nil, err
	}
	if locked {
		s.Restarting = nil // other entries are of hosts that withdraw
	}
	if obstacles := append(s.earlier(kind, h.Version), s.Obstacles()...); len(obstacles) > 0 || h.AllowPause {
		return s, obstacles, nil
	}
	if kind == ChunkServer && !locked { // it takes long, and the decision under the lock has to be fresh
		s.Volumes, err = h.Cluster.Volumes(ctx)
	}
	return s, s.Obstacles(kind), err
}

// attempt takes the lock, decides again, and restarts the daemon. done says that it called restart.
func (h Host) attempt(ctx context.Context, kind Kind, restart func(context.Context) error) (done bool, _ []Obstacle, _ error) {
	deciding, cancel := context.WithTimeout(ctx, decisionTime)
	defer cancel()
	unlock, err := h.Cluster.lock(deciding, h.Name)
	if err != nil {
		return false, nil, err
	}
	defer unlock()
	_, obstacles, err := h.look(deciding, kind, true)
	if err = errors.Join(err, deciding.Err()); err != nil || len(obstacles) > 0 {
		return false, obstacles, err
	}
	restarting, cancel := context.WithTimeout(context.WithoutCancel(ctx), restartTime)
	defer cancel()
	err = restart(restarting)
	if kind == FrontEnd {
		time.Sleep(frontEndSettleTime)
	} else {
		time.Sleep(serverSettleTime)
	}
	return true, nil, err
}

// Unreachable reports whether an error says that no metadata server leads now.
func Unreachable(err error) bool {
	code := status.Code(err)
	return code == codes.Unavailable || code == codes.DeadlineExceeded || errors.Is(err, context.DeadlineExceeded)
}

// Interval returns how long to wait before the state is read again. If all hosts of the cluster
// wait, the leader is asked about once a second. The time is random, so that two hosts do not ask
// for the lock in step.
func (s State) Interval() time.Duration {
	hosts := map[string]bool{}
	for _, c := range s.Status.GetServers() {
		hosts[c.Host] = true
	}
	mean := time.Duration(max(len(hosts), 1)) * time.Second
	return mean/2 + rand.N(mean)
}
