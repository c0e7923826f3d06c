//go:build e2e && bonding

package layouts

import (
	"errors"
	"slices"
	"testing"
	"time"

	"pstorage/itest/harness/hosts"
)

// The acceptance test guest-bond runs this in a kernel that has bonding and VLANs.
func TestClientsKeepWorkingOnABond(t *testing.T) {
	requestPause, checkPause = 250*time.Millisecond, 3*time.Second
	s := newSite(t, hosts.Bonded)
	s.setUp()
	stop := s.serve()
	s.awaitHealthy()
	s.report("set-up and I/O", s.all(), true)

	owner := s.awaitOwner(s.machines[0], func(string) bool { return true })
	for _, m := range s.machines {
		s.must(m.Cables()[0].Pull())
	}
	for range 2 { // for longer than a host takes to find itself isolated and lose its target
		s.awaitRequests(s.all(), steady)
		if _, problems, err := s.problems(s.machines[0]); err != nil || len(problems) > 0 {
			t.Errorf("with one cable of each bond out: %v, %v", problems, err)
		}
	}
	for _, m := range s.machines {
		s.must(m.Cables()[0].Plug())
	}
	s.awaitOwner(s.machines[0], func(name string) bool { return name == owner })
	s.report("pulled cable, the active one", s.all(), true)

	events := []event{
		{name: "pulled cables, both", moves: true, fault: true, cutsOff: true, begin: func(m *machine) (func() error, error) {
			a, b := m.Cables()[0], m.Cables()[1]
			return func() error { return errors.Join(a.Plug(), b.Plug()) }, errors.Join(a.Pull(), b.Pull())
		}},
		{name: "front VLAN down", moves: true, fault: true, cutsOff: true, front: true, begin: func(m *machine) (func() error, error) {
			return func() error { return m.SetFrontVLAN(true) }, m.SetFrontVLAN(false)
		}},
	}
	for _, e := range s.events() {
		if slices.Contains([]string{"restart", "drain", "failover"}, e.name) {
			events = append(events, e)
		}
	}
	for _, e := range events {
		s.undergo(e)
	}
	stop()
}
