package hosts

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
)

// process is a daemon that attends the site's leader.
type process struct {
	grpc.ServerStream
	site *site
	id   string
	says chan *metapb.FromDaemon
	left chan struct{}

	mu      sync.Mutex
	vitals  metapb.Vitals
	blocked bool // it cannot connect to anything
	stopped bool
}

func (s *site) attend(kind, host string, number uint32) *process {
	p := &process{site: s, id: kind + host, says: make(chan *metapb.FromDaemon, 100), left: make(chan struct{})}
	p.says <- &metapb.FromDaemon{Hello: &metapb.Daemon{Id: p.id, Kind: kind, Name: kind, Host: host, Number: uint64(number), TakesOrders: true}}
	go func() { _ = s.Leader().Daemons().Attend(p) }()
	return p
}

func (p *process) Context() context.Context { return p.site.t.Context() }

func (p *process) Recv() (*metapb.FromDaemon, error) {
	select {
	case m := <-p.says:
		return m, nil
	case <-p.left:
	case <-p.Context().Done():
	}
	return nil, io.EOF
}

func (p *process) Send(m *metapb.ToDaemon) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case m.Probe != 0:
		p.says <- &metapb.FromDaemon{Vitals: &metapb.Vitals{Probe: m.Probe, ClockUnixUs: time.Now().UnixMicro(), DiskKeys: p.vitals.DiskKeys}}
	case m.Order.GetStop() && !p.stopped:
		p.stopped = true
		close(p.left)
	case p.blocked:
		p.says <- &metapb.FromDaemon{Result: &metapb.OrderResult{Number: m.Order.Number, Error: "connection refused"}}
	default:
		p.says <- &metapb.FromDaemon{Result: &metapb.OrderResult{Number: m.Order.Number}}
	}
	return nil
}

func (p *process) set(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
}

func (p *process) isStopped() (is bool) {
	p.set(func() { is = p.stopped })
	return is
}

func (s *site) expect(after time.Duration, want ...string) {
	s.t.Helper()
	time.Sleep(after)
	if got := s.codes(); !slices.Equal(got, want) {
		s.t.Fatalf("the conditions are %q, want %q", got, want)
	}
}

func diskKey(generation uint32, letter string) *metapb.DiskKey {
	return &metapb.DiskKey{Generation: generation, Id: strings.Repeat(letter, 64)}
}

func TestHostsWithOtherDiskKeysAreReported(t *testing.T) {
	play(t, 0, func(s *site) {
		a, b := s.attend(daemons.Targets, "a", 0), s.attend(daemons.Targets, "b", 0)
		has := func(p *process, keys ...*metapb.DiskKey) { p.set(func() { p.vitals.DiskKeys = keys }) }
		record := func(k *metapb.DiskKey) error { _, err := s.RecordDiskKey(s.t.Context(), k); return err }
		first, second, rival := diskKey(1, "a"), diskKey(2, "b"), diskKey(2, "c")
		has(a, second, first)
		has(b, rival, first)
		s.expect(2*time.Second, "disk-key-diverged", "disk-key-diverged")
		s.want(record(second), "")
		s.want(record(second), "")
		s.want(record(rival), "already exists")
		s.expect(0, "disk-key-diverged")
		has(b, first)
		s.expect(2*time.Second, "disk-key-outdated")
		has(b, second)
		s.expect(2 * time.Second)
	})
}

func TestAPortCheckFailsIfAnyOtherHostCannotConnect(t *testing.T) {
	play(t, 1, func(s *site) {
		s.attend(daemons.ChunkServer, "h0", s.servers[0].ID)
		s.attend(daemons.ChunkServer, "h1", 1)
		last := s.attend(daemons.ChunkServer, "h2", 2)
		s.expect(time.Second)
		for _, blocked := range []bool{false, true} {
			last.set(func() { last.blocked = blocked })
			reply, err := s.CheckPort(s.t.Context(), &metapb.CheckPortRequest{Host: "h0", Address: s.dataPorts()[0].address})
			if err != nil || (reply.Error != "") != blocked || blocked && reply.From != "h2" {
				t.Errorf("blocked=%v: %v, %v", blocked, reply, err)
			}
		}
	})
}

func TestAPortThatOneHostCannotReachIsReported(t *testing.T) {
	play(t, 1, func(s *site) {
		own, other := s.attend(daemons.ChunkServer, "h0", s.servers[0].ID), s.attend(daemons.ChunkServer, "h1", 1)
		s.attend(daemons.ChunkServer, "h2", 2)
		witness := s.attend(daemons.MetadataServer, "h3", 3)
		witness.set(func() { witness.blocked = true })
		own.set(func() { own.blocked = true })
		s.expect(time.Minute)
		other.set(func() { other.blocked = true })
		s.expect(4*portInterval, "chunk-server-unreachable")
		s.expect(time.Minute, "chunk-server-unreachable")
		for address, from := range map[string]string{s.dataPorts()[0].address: "h1", "127.0.0.9:1": ""} {
			if reply, err := s.CheckPort(s.t.Context(), &metapb.CheckPortRequest{Host: "h0", Address: address}); err != nil || reply.From != from {
				t.Errorf("%s: %v, %v", address, reply, err)
			}
		}
		other.set(func() { other.blocked = false })
		s.expect(2 * portInterval)
	})
}

// shutDown requests a stage, and returns what it waits for.
func (s *site) shutDown(stage metapb.ShutDownRequest_Stage, force bool, refusal string) string {
	s.t.Helper()
	reply, err := s.ShutDown(s.t.Context(), &metapb.ShutDownRequest{Stage: stage, Force: force})
	s.want(err, refusal)
	time.Sleep(time.Second)
	return fmt.Sprint(reply.GetPending())
}

// busyResources is high availability whose resources have clients.
type busyResources struct {
	HA
	names []string
}

func (b busyResources) InUse() []string { return b.names }

func TestAShutdownRefusesToCutClientsOffOrLeaveServersRunning(t *testing.T) {
	play(t, 1, func(s *site) {
		const check = metapb.ShutDownRequest_CHECK
		s.shutdown.ha = busyResources{}
		s.attend(daemons.MetadataServer, "h0", 0)
		time.Sleep(15 * time.Second)
		s.shutDown(check, false, "cannot be stopped remotely")
		s.attend(daemons.ChunkServer, "h0", s.servers[0].ID)
		time.Sleep(time.Second)
		s.shutDown(check, false, "")
		s.shutdown.ha = busyResources{names: []string{"nfs"}}
		s.shutDown(check, false, "clients are connected to resource nfs")
		s.Create("/v", 1, 1)
		s.Client('a', 1).Open("/v")
		s.shutDown(check, false, "clients have volume v open")
		s.shutDown(check, true, "")
		s.expect(0)
	})
}

func TestChunkServersStayUpForAClientThatTheLeaderHasNotStopped(t *testing.T) {
	play(t, 1, func(s *site) {
		const stage = metapb.ShutDownRequest_CHUNK_SERVERS
		chunks := s.attend(daemons.ChunkServer, "h0", s.servers[0].ID)
		time.Sleep(15 * time.Second)
		s.Create("/v", 1, 1)
		v := s.Client('a', 1).Open("/v")
		for began := time.Now(); time.Since(began) <= daemons.StopTimeout; time.Sleep(time.Millisecond) {
			_, err := v.Renew()
			s.want(err, "")
			if pending := s.shutDown(stage, false, ""); pending != "[clients to close volume v]" {
				t.Fatalf("%s is pending", pending)
			}
		}
		if s.shutDown(stage, false, "clients still have volume v open"); chunks.isStopped() {
			t.Fatal("the chunk server was stopped")
		}
		time.Sleep(requestTimeout / 2) // the lease expires
		if s.shutDown(stage, false, ""); !chunks.isStopped() {
			t.Error("the chunk server still runs")
		}
	})
}

func TestAShutdownStopsEachKindAfterThePreviousHasFlushed(t *testing.T) {
	play(t, 3, func(s *site) {
		const all = metapb.ShutDownRequest_METADATA
		front, chunks, metadata := s.attend(daemons.Targets, "h0", 0), s.attend(daemons.ChunkServer, "h0", 0), s.attend(daemons.MetadataServer, "h0", 0)
		time.Sleep(15 * time.Second)
		s.shutDown(all, false, "")
		if pending := s.shutDown(all, false, ""); !front.isStopped() || chunks.isStopped() || pending != "[targetd on host h0]" {
			t.Fatalf("before the front end has flushed, %s is pending", pending)
		}
		s.Leader().Daemons().NoteClosed(front.id, "")
		for began := time.Now(); time.Since(began) < daemons.StopTimeout; time.Sleep(requestTimeout / 2) {
			s.shutDown(all, false, "")
		}
		if s.shutDown(all, false, "csd on host h0: no confirmation"); !chunks.isStopped() || metadata.isStopped() {
			t.Fatal("the chunk server must stop, and the metadata server must wait for it")
		}
		if s.shutDown(all, true, ""); !metadata.isStopped() {
			t.Error("the metadata server still runs")
		}
	})
}

func TestNothingIsRebuiltUntilTheHostsHaveHadTimeToBoot(t *testing.T) {
	for _, returns := range []bool{true, false} {
		play(t, 4, func(s *site) {
			file, on := s.volume(3, 2)
			time.Sleep(15 * time.Second)
			s.shutDown(metapb.ShutDownRequest_FRONT_ENDS, false, "")
			on[0].Stop()
			time.Sleep(40 * time.Second) // twice the offline timeout
			if s.expect(0, "cluster-shutdown"); !slices.Contains(s.Chunk(file, 0).Insync, on[0].ID) {
				t.Fatal("the replica was dropped")
			}
			if returns {
				on[0].Start()
				s.expect(3 * settleTime)
				return
			}
			s.want(s.changing.Acquire(s.t.Context(), 1), "")
			s.shutdown.began, s.shutdown.requested = time.Now().Add(-bootTimeout), time.Time{}
			s.changing.Release(1)
			s.expect(time.Second)
			s.Within(time.Minute, "the chunk is whole", func() bool { return s.available(file) == 3 })
		})
	}
}

func TestAServerIsCutOffOnlyIfNoOtherHostCanConnect(t *testing.T) {
	play(t, 3, func(s *site) {
		s.volume(3, 2)
		id, live := s.servers[0].ID, s.Leader().Sessions()
		s.attend(daemons.ChunkServer, "h0", id)
		a, b := s.attend(daemons.ChunkServer, "x", 1), s.attend(daemons.ChunkServer, "y", 2)
		after := func(d time.Duration, want metapb.Server_State) {
			t.Helper()
			time.Sleep(d)
			if got := live.StateForReaders(id, time.Minute); got != want {
				t.Fatalf("the server is %v, want %v", got, want)
			}
		}
		a.set(func() { a.blocked = true })
		after(2*time.Minute, metapb.Server_ACTIVE)
		b.set(func() { b.blocked = true })
		after(2*portInterval, metapb.Server_INACTIVE)
		s.want(s.maintain("h1", true), "would have 1 available replica")
		after(time.Minute, metapb.Server_OFFLINE)
		b.set(func() { b.blocked = false })
		after(2*portInterval, metapb.Server_ACTIVE)
		s.want(s.maintain("h1", true), "")
	})
}
