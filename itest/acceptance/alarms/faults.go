package alarms

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"pstorage/admin/report"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
	"pstorage/itest/harness/nbd"
	"pstorage/meta/client"
	"pstorage/meta/discovery"
)

// Faults lists what is tried.
var Faults = []Fault{
	{"disk full", "chunk-server-full", fillDisk},
	{"disk dying", "disk-smart", wearDisk},
	{"quota reached", "quota-reached", reachQuota},
	{"clock wrong", "clock-wrong", shiftClock},
	{"certificate about to expire", "certificate-expires", ageCertificate},
	{"switch port slow", "network-slow", slowPort},
	{"metadata server lagging", "metadata-server-lagging", starveFollower},
	{"writes waiting", "requests-wait", stallWrites},
	{"one-way cut of a host", "host-down", cutInward},
	{"one-way cut between two hosts", "chunk-server-unanswering", cutData},
	{"host dead", "host-down", func(ctx context.Context, s *Site) (string, func() error, error) {
		_, i, err := s.follower(ctx)
		return s.kill(ctx, i, err)
	}},
	{"leader's host dead", "host-down", func(ctx context.Context, s *Site) (string, func() error, error) {
		i, err := s.LeadingMDS(ctx)
		return s.kill(ctx, i, err)
	}},
}

// writers is how many requests a load has in flight.
const writers = 4

// write writes pieces of a size to a volume, until the function that it returns is called.
func (s *Site) write(volume string, size int) (stop func() error) {
	c, err := nbd.Connect(s.NBD(volume))
	if err != nil {
		return func() error { return err }
	}
	var all sync.WaitGroup
	var over atomic.Bool
	errs := make([]error, writers)
	for i := range writers {
		all.Go(func() {
			for data := bytes.Repeat([]byte{1}, size); !over.Load() && errs[i] == nil; time.Sleep(20 * time.Millisecond) {
				errs[i] = c.Write(data, int64(i*size))
			}
		})
	}
	return func() error {
		over.Store(true)
		all.Wait()
		_ = c.Close() // all writes are answered
		return errors.Join(errs...)
	}
}

// underLoad does a fault while a volume is written.
func (s *Site) underLoad(volume string, size int, do, undo func() error) (repair func() error, err error) {
	stop := s.write(volume, size)
	time.Sleep(2 * time.Second) // its chunks are allocated
	if err := do(); err != nil {
		return nil, errors.Join(err, stop())
	}
	return func() error { return errors.Join(undo(), stop()) }, nil
}

func fillDisk(_ context.Context, s *Site) (string, func() error, error) {
	ballast := filepath.Join(s.smallDisk(), "ballast")
	if err := os.WriteFile(ballast, make([]byte, 192<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		return "", nil, fmt.Errorf("the disk is to be full: %v", err)
	}
	return "Chunk server 1028 is full", func() error { return os.Remove(ballast) }, nil
}

func reachQuota(ctx context.Context, s *Site) (string, func() error, error) {
	return "Directory team has reached the quota", func() error { return s.commands(ctx, "quota team 2G") }, s.commands(ctx, "quota team 1G")
}

func slowPort(_ context.Context, s *Site) (string, func() error, error) {
	h := s.Host("h4")
	repair, err := s.underLoad("all", 1<<20, func() error { return h.Slow("50mbit") }, h.Fast)
	return "Host h4 has a slow network", repair, err
}

// settledTime is how long a metadata server has to run before its lag counts.
const settledTime = 31 * time.Second

// starveFollower lets nothing through to Raft's port of a metadata server.
func starveFollower(ctx context.Context, s *Site) (string, func() error, error) {
	name, i, err := s.follower(ctx)
	if err != nil {
		return "", nil, err
	}
	states, err := s.State(ctx)
	if err != nil {
		return "", nil, err
	}
	m := states.MDS[i]
	time.Sleep(settledTime - time.Duration(m.Load.Uptime)*time.Second)
	_, port, _ := net.SplitHostPort(m.Address)
	return fmt.Sprintf("Metadata server %d is running but not receiving commits", m.ID), s.Net.Heal, s.Host(name).Shut(port)
}

// stallWrites stops the process of a chunk server that a volume cannot do without.
func stallWrites(ctx context.Context, s *Site) (string, func() error, error) {
	if err := s.commands(ctx, "create strict -s 4M --chunk-size 4M --replicas 4:4"); err != nil {
		return "", nil, err
	}
	repair, err := s.underLoad("strict", 4<<10, s.CS[3].Pause, func() error {
		return errors.Join(s.CS[3].Signal(syscall.SIGCONT), s.commands(ctx, "set-attr strict replicas=4:2"))
	})
	return "Volume strict has stalled requests", repair, err
}

func cutInward(ctx context.Context, s *Site) (string, func() error, error) {
	name, _, err := s.follower(ctx)
	if err != nil {
		return "", nil, err
	}
	return "Host " + name + " is down", s.Net.Heal, s.Host(name).Cut(hosts.In)
}

// cutData drops what the front end sends to one chunk server. The metadata servers hear both.
func cutData(_ context.Context, s *Site) (string, func() error, error) {
	repair, err := s.underLoad("all", 4<<10, func() error { return s.Host("front").Mute(s.Host("h4")) }, s.Net.Heal)
	return "sends heartbeats but did not respond to front", repair, err
}

// kill ends a host without a word: no packet tells the others.
func (s *Site) kill(ctx context.Context, i int, err error) (string, func() error, error) {
	if err != nil {
		return "", nil, err
	}
	err = s.Host(hostNames[i]).Cut(hosts.Both)
	s.MDS[i].Kill()
	s.CS[i].Kill()
	return "Host " + hostNames[i] + " is down", func() error { return errors.Join(s.Net.Heal(), s.StartMDS(ctx, i), s.StartCS(ctx, i)) }, err
}

// shiftClock has a daemon attend whose clock is five minutes ahead. Linux has one time of day for
// all its processes, so this one runs in here, with a clock of its own.
func shiftClock(ctx context.Context, s *Site) (string, func() error, error) {
	paths := discovery.Paths(s.dir, cluster.Name)
	addresses, err := discovery.Resolve(ctx, nil, paths)
	if err != nil {
		return "", nil, err
	}
	dial := func(ctx context.Context, address string) (c net.Conn, err error) {
		err = s.Host("late").Do(func() (err error) { c, err = (&net.Dialer{}).DialContext(ctx, "tcp", address); return err })
		return c, err
	}
	meta, err := client.New(addresses, client.WithNode(paths), client.WithCluster(cluster.Name), client.WithDialOptions(grpc.WithContextDialer(dial)))
	if err != nil {
		return "", nil, err
	}
	var ahead atomic.Int64
	ahead.Store(int64(5 * time.Minute))
	p := report.NewProcess("mount", "/mnt", "", &report.Recent{}, prometheus.NewRegistry())
	p.Daemon.Host, p.Clock = "early", func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	p.Attend(meta, slog.New(slog.DiscardHandler))
	s.undo = append(s.undo, func() error { p.Leave(true); return meta.Close() })
	return "Host early has a clock that is 5m0s ahead", func() error { ahead.Store(0); return nil }, nil
}
