package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
)

const (
	disksPerHost = 3
	mdsCount     = 3
	// healTimeout is below the 5 minutes after which a silent server's replicas are rebuilt, so
	// that every fault must heal without waiting for that.
	healTimeout = 4 * time.Minute
)

// site is a cluster with authentication and default settings.
type site struct {
	binary  string
	logs    string
	scratch string // a file system in memory
	size    int    // hosts
	net     *hosts.Net
	hosts   []*host
}

func (s *site) passwordFile() string { return filepath.Join(s.scratch, "password") }

func (s *site) install(ctx context.Context) (err error) {
	const setUp = `chmod 755 "$1"; mkdir "$2"; mount -t tmpfs -o size=90% soak "$2"; umask 077; cat /proc/sys/kernel/random/uuid >"$3"`
	if err := shell(ctx, setUp, s.logs, s.scratch, s.passwordFile()); err != nil {
		return err
	}
	if s.net, err = hosts.New(s.size + 1); err != nil {
		return err
	}
	for i := range s.size {
		h := s.newHost(i, fmt.Sprint("host", i+1), disksPerHost)
		h.hasMDS = i < mdsCount
		s.hosts = append(s.hosts, h)
		if err := h.install(ctx, s.hosts[0]); err != nil {
			return err
		}
	}
	return s.awaitHealthy(ctx)
}

// newHost describes the host with an index in the network. The last index is that of the peer.
func (s *site) newHost(index int, name string, disks int) *host {
	h := &host{site: s, name: name, cluster: cluster.Name, net: s.net.Host(index), daemons: map[string]*cluster.Process{}}
	h.system = disk{h.path("system"), "ext4"}
	for n := range disks {
		h.data = append(h.data, disk{h.path(fmt.Sprint("disk", n+1)), []string{"ext4", "xfs"}[index%2]})
	}
	return h
}

// running returns the hosts that are up.
func (s *site) running() []*host {
	return slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return !h.up })
}

// admin returns the host for commands. It is the last one, which has no metadata server, unless
// that is down.
func (s *site) admin() *host {
	up := s.running()
	return up[len(up)-1]
}

func (s *site) dataDisks() (all []disk) {
	for _, h := range s.hosts {
		all = append(all, h.data...)
	}
	return all
}

// onAll returns an action that runs on all hosts at the same time.
func (s *site) onAll(do func(*host, context.Context) error) action {
	return func(ctx context.Context) error {
		var wg sync.WaitGroup
		errs := make([]error, len(s.hosts))
		for i, h := range s.hosts {
			wg.Go(func() { errs[i] = do(h, ctx) })
		}
		wg.Wait()
		return errors.Join(errs...)
	}
}

func (s *site) healNetwork(context.Context) error { return s.net.Heal() }

// awaitState returns an action that waits until the output of stat meets a condition.
func (s *site) awaitState(what string, reached func(views.Status) bool) action {
	return func(ctx context.Context) error {
		return await(ctx, healTimeout, func() error {
			var state views.Status
			err := s.query(ctx, &state, "stat")
			if err == nil && !reached(state) {
				err = fmt.Errorf("still waiting until %s", what)
			}
			return err
		})
	}
}

func (s *site) awaitHealthy(ctx context.Context) error {
	return s.awaitState("all servers and replicas are healthy", func(state views.Status) bool {
		active := 0
		for _, cs := range state.CS {
			if cs.Status == "active" && cs.Unverified == 0 {
				active++
			}
		}
		mdsDown := slices.ContainsFunc(state.MDS, func(m views.MDS) bool { return m.Status != "avail" })
		shardsMissing := state.Packing != nil && state.Packing.Degraded > 0
		return active == s.size*disksPerHost && !mdsDown && !shardsMissing && state.Chunks.Degraded+state.Chunks.Replicating == 0
	})(ctx)
}

// describe returns the output of stat, for the report of a failure.
func (s *site) describe(ctx context.Context) string {
	if len(s.running()) == 0 {
		return "No host is up."
	}
	out, err := s.admin().run(ctx, "stat")
	if err != nil {
		return err.Error()
	}
	return out
}
