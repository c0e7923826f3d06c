package hosts

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/peer"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/meta/monitoring/health"
)

const (
	// portInterval is the pause between two rounds, in which each data port is tested once.
	portInterval = 5 * time.Second
	// portFailures is how many successive tests must fail. A restart fails one.
	portFailures = 2
	// parallelPortTests bounds the tests of a round that run at once.
	parallelPortTests = 32
	// maxWitnesses is how many further hosts test a port that one host cannot connect to.
	maxWitnesses = 4
)

// dataPort is where an active chunk server listens.
type dataPort struct {
	server        uint32
	host, address string
}

// blockage is a series of failed tests from one host.
type blockage struct {
	from, reason string
	count        int
	cutOff       time.Time // since when the witnesses fail too; zero: the testing host may be at fault
}

// portWatch finds chunk servers that send heartbeats, but whose data ports are blocked. Without it,
// the first sign would be a write that hangs. The other hosts take turns in testing a port, except
// that one which has failed continues until it succeeds.
type portWatch struct {
	rounds int // only round uses it

	mu      sync.Mutex
	blocked map[dataPort]blockage // is replaced, not changed
}

// dataPorts returns the TCP ports of the active chunk servers.
func (s *Service) dataPorts() (all []dataPort) {
	hosts := map[uint64]string{}
	for _, d := range s.leader.Daemons().List().Daemons {
		if d.Kind == daemons.ChunkServer && d.SilentUnix == 0 {
			hosts[d.Number] = d.Host
		}
	}
	_ = s.leader.View(func(v *fsm.View) error { // without a state, this leader is ending
		for _, r := range v.Servers() {
			session := s.leader.Sessions().Get(r.Id)
			if host := hosts[uint64(r.Id)]; host != "" && session != nil && session.Up() && !strings.HasPrefix(r.Address, "unix:") {
				all = append(all, dataPort{r.Id, host, r.Address})
			}
		}
		return nil
	})
	return all
}

// nextTester returns the index of the tester whose turn it is, skipping the tested host.
func nextTester(testers []daemons.PortTester, turn int, host string) (at int, found bool) {
	for i := range min(len(testers), 2) {
		if at = (turn + i) % len(testers); testers[at].Host != host {
			return at, true
		}
	}
	return 0, false
}

func (w *portWatch) current() map[dataPort]blockage {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.blocked
}

func (w *portWatch) round(ctx context.Context, testers []daemons.PortTester, ports []dataPort) {
	w.rounds++
	before, results := w.current(), make([]blockage, len(ports))
	var tests errgroup.Group
	tests.SetLimit(parallelPortTests)
	for i, p := range ports {
		b := before[p]
		at, found := slices.BinarySearchFunc(testers, b.from, func(t daemons.PortTester, host string) int { return cmp.Compare(t.Host, host) })
		if !found {
			if at, found = nextTester(testers, w.rounds+i, p.host); !found {
				continue
			}
			b = blockage{from: testers[at].Host}
		}
		tests.Go(func() error {
			switch failure, err := testers[at].Connect(ctx, p.address); {
			case err != nil:
				results[i] = b
			case failure != "":
				results[i] = blockage{from: b.from, reason: failure, count: b.count + 1}
				if results[i].count >= portFailures && witnessesFail(ctx, testers, p, b.from) {
					results[i].cutOff = cmp.Or(b.cutOff, time.Now())
				}
			}
			return nil
		})
	}
	_ = tests.Wait() // none fails
	after := map[dataPort]blockage{}
	for i, b := range results {
		if b.count > 0 {
			after[ports[i]] = b
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.blocked = after
}

// witnessesFail reports whether further hosts have tested a port, and none could connect. They are
// spread over the list, because hosts with similar names often share a switch.
func witnessesFail(ctx context.Context, testers []daemons.PortTester, p dataPort, from string) bool {
	others := slices.DeleteFunc(slices.Clone(testers), func(t daemons.PortTester) bool { return t.Host == p.host || t.Host == from })
	var failed, connected atomic.Bool
	var tests sync.WaitGroup
	n := min(len(others), maxWitnesses)
	for i := range n {
		tests.Go(func() {
			switch failure, err := others[i*len(others)/n].Connect(ctx, p.address); {
			case err != nil:
			case failure == "":
				connected.Store(true)
			default:
				failed.Store(true)
			}
		})
	}
	tests.Wait()
	return failed.Load() && !connected.Load()
}

// testPorts runs a round, and reports the servers that are cut off to the registry.
func (s *Service) testPorts(ctx context.Context) {
	s.ports.round(ctx, s.leader.Daemons().PortTesters(), s.dataPorts())
	since := map[uint32]time.Time{}
	for p, b := range s.ports.current() {
		if !b.cutOff.IsZero() {
			since[p.server] = b.cutOff
		}
	}
	s.leader.Sessions().SetCutOff(since)
}

func (w *portWatch) conditions(attached func(server uint32) bool, add func(health.Condition)) {
	for p, b := range w.current() {
		if b.count >= portFailures && attached(p.server) {
			add(health.Condition{Code: catalog.ChunkServerUnreachable, Kind: health.ChunkServer,
				Object: strconv.FormatUint(uint64(p.server), 10), Host: p.host,
				What: fmt.Sprintf("{sends|send} heartbeats, but host %s cannot connect to the data port (%s)", b.from, b.reason)})
		}
	}
}

// CheckPort has other hosts connect to the caller or to a chunk server, and to nothing else. It
// reports the first that fails.
func (s *Service) CheckPort(ctx context.Context, in *metapb.CheckPortRequest) (*metapb.CheckPortReply, error) {
	out := &metapb.CheckPortReply{}
	if p, known := peer.FromContext(ctx); known && p.Addr != nil {
		out.CallerIp = addressOf(p.Addr.String())
	}
	isCaller := net.ParseIP(out.CallerIp) != nil && addressOf(in.Address) == out.CallerIp
	if !isCaller && !slices.ContainsFunc(s.dataPorts(), func(p dataPort) bool { return p.address == in.Address }) {
		return out, nil
	}
	testers := slices.DeleteFunc(s.leader.Daemons().PortTesters(), func(t daemons.PortTester) bool { return t.Host == in.Host })
	results := make([]blockage, min(len(testers), parallelPortTests)) // portWatch covers the other hosts
	var tests sync.WaitGroup
	for i := range results {
		tests.Go(func() {
			if failure, err := testers[i].Connect(ctx, in.Address); err == nil {
				results[i] = blockage{from: testers[i].Host, reason: failure}
			}
		})
	}
	tests.Wait()
	for _, r := range results {
		if r.from != "" && out.Error == "" {
			out.From, out.Error = r.from, r.reason
		}
	}
	return out, nil
}
