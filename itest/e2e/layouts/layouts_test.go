//go:build e2e

package layouts

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/hosts"
)

// program is the program under test, built once.
var program string

func TestMain(m *testing.M) { os.Exit(cluster.WithProgram(&program, m.Run)) }

// maxPause is the longest that a client may wait for a request.
const maxPause = 15 * time.Second

// event is something that happens to a cluster, and is undone.
type event struct {
	name string
	// owner is the host that serves the target at first, counted from that of the metadata leader.
	owner int
	// begin starts the event, and returns what ends it. It leaves the second host after the leader's
	// alone, unless it names another witness.
	begin   func(leader *machine) (end func() error, err error)
	witness int
	// moves is set if the target has to leave its owner, and fault if stat has to report a problem.
	moves, fault bool
	// cutsOff is set if the owner's guests lose their network or their power too.
	cutsOff bool
	// front is set if the owner keeps its connection to the cluster nevertheless.
	front bool
	// requests is how many more each client completes while the event lasts.
	requests int
}

func (s *site) events() []event {
	turnOff := func(how func(*machine) error) func(*machine) (func() error, error) {
		return func(m *machine) (func() error, error) { return func() error { return m.powerOn(s.ctx) }, how(m) }
	}
	all := []event{{name: "restart", moves: true, fault: true, cutsOff: true, begin: turnOff(func(m *machine) error { return m.shutDown(s.ctx) })}}
	for i, c := range s.machines[0].Cables() {
		if c.Peer == nil {
			all = append(all, event{name: "pulled cable " + c.Card, moves: true, fault: true, cutsOff: true, front: c.Front,
				begin: func(m *machine) (func() error, error) { return m.Cables()[i].Plug, m.Cables()[i].Pull() }})
		}
	}
	if slices.ContainsFunc(s.machines[0].Cables(), func(c hosts.Cable) bool { return c.Peer != nil }) {
		all = append(all, s.directCable("owner and leader to other", 0, 0), s.directCable("leader to owner", 0, 1),
			s.directCable("leader to other", 0, 2), s.directCable("owner to other", 1, 1), s.directCable("other to other", 1, 0))
	}
	if s.layout.Name == hosts.IPv6.Name {
		all = append(all, event{name: "expiry of a temporary address", requests: 200, begin: func(m *machine) (func() error, error) {
			return func() error { return nil }, m.ExpireTemporary()
		}})
	}
	return append(all,
		event{name: "drain", moves: true, begin: func(m *machine) (func() error, error) {
			_, err := m.run(s.ctx, "shaman", "drain")
			return func() error {
				_, err := m.run(s.ctx, "shaman", "undrain")
				return err
			}, err
		}},
		event{name: "failover", moves: true, fault: true, cutsOff: true, begin: turnOff(func(m *machine) error { return m.powerOff(s.ctx) })})
}

// directCable pulls the cable between a host and the next one, which both still reach the third.
func (s *site) directCable(name string, from, owner int) event {
	pull := func(leader *machine) (func() error, error) {
		all := s.after(leader, from).Cables()
		c := all[slices.IndexFunc(all, func(c hosts.Cable) bool { return c.Peer == s.after(leader, from+1).Host })]
		return c.Plug, c.Pull()
	}
	// The cluster reacts to such a fault in several steps, which 500 requests outlast.
	return event{name: "pulled cable, " + name, owner: owner, witness: from, fault: true, requests: 500, begin: pull}
}

// undergo takes a healthy cluster through an event, until it is healthy again.
func (s *site) undergo(e event) {
	leader := s.awaitHealthy()
	owner, witness := s.after(leader, e.owner), s.after(leader, 2+e.witness)
	s.moveTo(owner)
	s.report("move before "+e.name, s.all(), false)

	var cutOff []*writer
	i := slices.Index(s.machines, owner)
	if e.cutsOff && owner.HasGuests() {
		cutOff = append(cutOff, s.writers[i])
	}
	if e.cutsOff && !e.front {
		cutOff = append(cutOff, s.local[i])
	}
	served := slices.DeleteFunc(s.all(), func(w *writer) bool { return slices.Contains(cutOff, w) })
	end, err := e.begin(leader)
	s.must(err)
	s.awaitOwner(witness, func(name string) bool { return !e.moves || name != owner.name })
	s.awaitRequests(served, steady+e.requests)
	s.await(func() error {
		_, problems, err := s.problems(witness)
		if err == nil && e.fault && len(problems) == 0 {
			return errors.New(e.name + ": stat reports no problem")
		}
		return err
	})

	s.must(end())
	if slices.Contains(cutOff, s.writers[i]) { // it has missed the reset of its connection
		s.writers[i].disconnect()
	}
	s.awaitHealthy()
	s.awaitRequests(cutOff, steady)
	for _, w := range cutOff {
		_, _ = w.takePause() // as long as the event
	}
	s.report(e.name, served, true)
}

func (s *site) awaitRequests(writers []*writer, n int) {
	s.t.Helper()
	var all errgroup.Group
	for _, w := range writers {
		all.Go(func() error { return w.await(s.ctx, n) })
	}
	s.must(all.Wait())
}

// report checks the writers' longest pause since the last report, and that they have seen no error.
func (s *site) report(what string, writers []*writer, show bool) {
	s.t.Helper()
	s.awaitRequests(writers, steady)
	var longest time.Duration
	slowest := ""
	for _, w := range writers {
		pause, err := w.takePause()
		if err != nil {
			s.t.Errorf("%s: %v", what, err)
		}
		if pause > longest {
			longest, slowest = pause, w.name
		}
	}
	line := fmt.Sprintf("longest pause: %-8s  %-40s %4.1f s (%s)", s.layout.Name, what, longest.Seconds(), slowest)
	if longest > maxPause {
		s.t.Errorf("%s, which exceeds %v", line, maxPause)
	} else if show {
		s.t.Log(line)
	}
}

// Each event hits the host that serves the target and has the metadata leader, unless it says
// otherwise. The pause includes the host's return.
func TestClientsKeepWorkingInEachLayout(t *testing.T) {
	for _, layout := range hosts.Layouts {
		t.Run(layout.Name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, layout)
			s.setUp()
			stop := s.serve()
			s.awaitHealthy()
			s.report("set-up and I/O", s.all(), true)
			for _, e := range s.events() {
				s.undergo(e)
			}
			stop()
		})
	}
}
