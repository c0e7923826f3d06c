package daemons

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"pstorage/meta/metapb"
)

const (
	maxQueuedOrders = 16
	// ConnectTimeout is how long a daemon waits for a port that it tests.
	ConnectTimeout = 4 * time.Second
	// repositoryTimeout is how long a front end may take to try a repository's new settings.
	repositoryTimeout = 20 * time.Second
)

var errDisconnected = errors.New("the daemon has disconnected")

// connected returns the connected daemons that match.
func (r *Registry) connected(match func(*daemonSession) bool) (all []*daemonSession) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range r.known {
		if a.daemon.SilentUnix == 0 && match(a) {
			all = append(all, a)
		}
	}
	return all
}

// order waits until a daemon has carried an order out. The failure is empty if it has succeeded. An
// error means that the outcome is unknown.
func (r *Registry) order(ctx context.Context, a *daemonSession, o *metapb.DaemonOrder, timeout time.Duration) (failure string, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no answer within %v", timeout))
	defer cancel()
	result := make(chan string, 1)
	r.mu.Lock()
	r.lastOrder++
	o.Number, a.results[r.lastOrder] = r.lastOrder, result
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(a.results, o.Number)
	}()
	for queue := a.orders; ; queue = nil {
		select {
		case queue <- o:
		case failure := <-result:
			return Literal(failure), nil
		case <-a.gone:
			return "", errDisconnected
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
}

func (r *Registry) result(a *daemonSession, result *metapb.OrderResult) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if waiting := a.results[result.Number]; waiting != nil {
		waiting <- result.Error
		delete(a.results, result.Number)
	}
}

// PortTester is a daemon that tests ports for its host.
type PortTester struct {
	Host string

	registry *Registry
	session  *daemonSession
}

// PortTesters returns one chunk server of each host, sorted by host. Other daemons may have no need
// to reach data ports, as a witness at another site does not.
func (r *Registry) PortTesters() (all []PortTester) {
	for _, a := range r.connected(func(a *daemonSession) bool { return a.daemon.TakesOrders && a.daemon.Kind == ChunkServer }) {
		all = append(all, PortTester{a.daemon.Host, r, a})
	}
	slices.SortFunc(all, func(a, b PortTester) int { return cmp.Compare(a.Host, b.Host) })
	return slices.CompactFunc(all, func(a, b PortTester) bool { return a.Host == b.Host })
}

// Connect has the daemon connect to an address. An error means that the outcome is unknown.
func (t PortTester) Connect(ctx context.Context, address string) (failure string, err error) {
	return t.registry.order(ctx, t.session, &metapb.DaemonOrder{Task: &metapb.DaemonOrder_Connect{Connect: address}}, 2*ConnectTimeout)
}

// TryRepository has the front ends that run backups try the new settings of a repository.
func (r *Registry) TryRepository(ctx context.Context, access *metapb.BackupAccess) *metapb.CheckRepositoryReply {
	out := &metapb.CheckRepositoryReply{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, a := range r.connected(func(a *daemonSession) bool { return a.daemon.Kind == Targets && a.trusted }) {
		if !a.daemon.TakesOrders {
			out.Unchecked = append(out.Unchecked, a.daemon.Host)
			continue
		}
		all.Go(func() {
			failure, err := r.order(ctx, a, &metapb.DaemonOrder{Task: &metapb.DaemonOrder_OpenRepository{OpenRepository: access}}, repositoryTimeout)
			if err != nil {
				failure = err.Error()
			}
			mu.Lock()
			defer mu.Unlock()
			if failure != "" {
				out.Failures = append(out.Failures, fmt.Sprintf("host %s: %s", a.daemon.Host, failure))
			}
		})
	}
	all.Wait()
	slices.Sort(out.Failures)
	slices.Sort(out.Unchecked)
	return out
}
