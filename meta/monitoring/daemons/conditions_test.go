package daemons

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// machine is a host with a chunk server, at the other end of a stream.
type machine struct {
	grpc.ServerStream
	ctx  context.Context
	says chan *metapb.FromDaemon

	mu      sync.Mutex
	trip    time.Duration
	ahead   time.Duration
	expires time.Time
	mbits   uint32
	perByte time.Duration // of its narrowest link
	found   []*metapb.HostProblem
	mirror  *metapb.MirrorAddresses
}

func (m *machine) Context() context.Context { return m.ctx }

func (m *machine) Recv() (*metapb.FromDaemon, error) {
	select {
	case said := <-m.says:
		return said, nil
	case <-m.ctx.Done():
		return nil, m.ctx.Err()
	}
}

func (m *machine) Send(probe *metapb.ToDaemon) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	v := &metapb.Vitals{Probe: probe.Probe, ClockUnixUs: time.Now().Add(m.trip/2 + m.ahead).UnixMicro(),
		CertificateExpiresUnix: m.expires.Unix(), Link: "eth0", LinkMbits: m.mbits, Problems: m.found, Mirror: m.mirror}
	time.AfterFunc(m.trip+time.Duration(len(probe.Padding))*m.perByte, func() { m.says <- &metapb.FromDaemon{Vitals: v} })
	return nil
}

func (m *machine) set(change func(*machine)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(m)
}

type unwatched struct{}

func (unwatched) Started(*metapb.Daemon) {}
func (unwatched) Stopped(*metapb.Daemon) {}

// site has the hosts h0 to h4, in virtual time. The leader is on h0.
type site struct {
	t     *testing.T
	list  *Registry
	hosts []*machine
}

func atSite(t *testing.T, test func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, list: New("h0", nil, unwatched{})}
		for i := range 5 {
			m := &machine{ctx: t.Context(), says: make(chan *metapb.FromDaemon, 2), trip: 200 * time.Microsecond, expires: time.Now().AddDate(0, 0, 60), mbits: 10_000}
			m.says <- &metapb.FromDaemon{Hello: &metapb.Daemon{Id: "id", Kind: ChunkServer, Name: "/cs", Host: fmt.Sprint("h", i), Number: uint64(1025 + i)}}
			go func() { _ = s.list.Attend(m) }()
			s.hosts = append(s.hosts, m)
		}
		s.within(5*time.Second, "")
		test(s)
	})
}

// within checks the conditions after some time.
func (s *site) within(d time.Duration, want string) {
	s.t.Helper()
	time.Sleep(d)
	var have []string
	s.list.Conditions(nil, func(c health.Condition) {
		have = append(have, health.Describe(c.Kind, []string{c.Object}, 1, "", c.What))
	})
	slices.Sort(have)
	if got := strings.Join(have, "; "); got != want {
		s.t.Errorf("%q, want %q", got, want)
	}
}

func TestASlowNetworkIsFoundAndForgotten(t *testing.T) {
	atSite(t, func(s *site) {
		s.hosts[2].set(func(m *machine) { m.trip = 400 * time.Millisecond })
		s.within(1500*time.Millisecond, "") // a hiccup is nothing
		s.within(4*time.Second, "host h2 has a slow network: the round-trip time is 400ms, up from 200µs")
		s.hosts[2].set(func(m *machine) { m.trip = time.Millisecond })
		s.within(10*time.Second, "")
	})
}

// Most answers of a machine whose processors are overloaded are late, but not all.
func TestABusyHostHasNoSlowNetwork(t *testing.T) {
	atSite(t, func(s *site) {
		for i := range 300 {
			s.hosts[2].set(func(m *machine) { m.trip = time.Duration(1+min(i%8/2, 1)*80) * time.Millisecond })
			s.within(230*time.Millisecond, "")
		}
	})
}

func TestANarrowLinkIsFoundWhileClientsWait(t *testing.T) {
	atSite(t, func(s *site) {
		s.hosts[2].set(func(m *machine) { m.perByte = 160 * time.Nanosecond }) // 50 Mbit/s
		s.within(time.Minute, "")
		for range 5 {
			s.list.Waited(700 * time.Millisecond)
			time.Sleep(time.Second)
		}
		s.within(0, "host h2 has a slow network: the round-trip time is 42ms, up from 200µs")
	})
}

func TestIfMostAreSlowItIsTheLeadersNetwork(t *testing.T) {
	atSite(t, func(s *site) {
		for _, m := range s.hosts[1:] {
			m.set(func(m *machine) { m.trip = 100 * time.Millisecond })
		}
		s.within(5*time.Second, "host h0 has a slow network: 4 of 4 other hosts respond slowly to the metadata leader, which runs on this host")
	})
}

func TestAHostThatDoesNotAnswerIsNotSlow(t *testing.T) {
	atSite(t, func(s *site) {
		s.hosts[2].set(func(m *machine) { m.trip = time.Hour })
		s.within(10*time.Second, "")
		if s.list.Answers("h2") || !s.list.Answers("h3") {
			t.Error("who answers is not known")
		}
	})
}

func TestALinkBelowTheOthersIsNamed(t *testing.T) {
	atSite(t, func(s *site) {
		s.hosts[1].set(func(m *machine) { m.mbits = 100 })
		s.hosts[2].set(func(m *machine) { m.mbits = 100_000 })
		s.within(2*time.Second, "host h1: eth0 runs at 100 Mbit/s, while most storage hosts run at 10000 Mbit/s")
	})
}

func TestTheClockThatDiffersFromMostIsWrong(t *testing.T) {
	atSite(t, func(s *site) {
		s.hosts[3].set(func(m *machine) { m.ahead = -90 * time.Second })
		s.hosts[4].set(func(m *machine) { m.ahead = time.Second })
		s.within(2*time.Second, "host h3 has a clock that is 1m30s behind the other hosts")
		for _, m := range s.hosts[1:] {
			m.set(func(m *machine) { m.ahead = -time.Hour })
		}
		s.within(2*time.Second, "host h0 has a clock that is 1h0m0s ahead of the other hosts")
	})
}

func TestACertificateThatIsNotRenewedIsNamedAMonthBefore(t *testing.T) {
	atSite(t, func(s *site) {
		s.hosts[1].set(func(m *machine) { m.expires = time.Now().AddDate(0, 0, 20) })
		s.within(2*time.Second, "host h1 has a certificate that expires on 2000-01-21 and has not been renewed")
		s.hosts[1].set(func(m *machine) { m.expires = time.Now().AddDate(0, 0, 90) })
		s.within(2*time.Second, "")
	})
}

func TestAHostThatRefusesNBDClientsDegradesTheCluster(t *testing.T) {
	atSite(t, func(s *site) {
		for code, want := range map[string]health.Severity{"nbd-certificate": health.Warning, "nbd-certificate-invalid": health.Degraded} {
			s.hosts[2].set(func(m *machine) { m.found = []*metapb.HostProblem{{Code: code, What: "a problem"}} })
			s.within(5*time.Second, "host h2 has a problem")
			if got := health.NewBoard(s.list.Conditions).Look(nil).Worst(); got != want {
				s.t.Errorf("%s: the health is %v, want %v", code, got, want)
			}
		}
	})
}

func TestAFailedStartIsReportedOnlyWhileItIsRetried(t *testing.T) {
	atSite(t, func(s *site) {
		ctx, exit := context.WithCancel(s.t.Context())
		m := &machine{ctx: ctx, says: make(chan *metapb.FromDaemon, 2), expires: time.Now().AddDate(1, 0, 0)}
		m.says <- &metapb.FromDaemon{Hello: &metapb.Daemon{Id: "id", Kind: Targets, Name: "/t", Host: "h1", StartError: "port taken"}}
		go func() { _ = s.list.Attend(m) }()
		synctest.Wait()
		exit()
		s.within(10*time.Second, "service h1:targetd is not running: port taken")
		s.within(time.Minute, "")
	})
}
