//go:build e2e

package layouts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
	"pstorage/itest/harness/scratch"
)

// patience is how long the cluster may take to reach a state.
const patience = 90 * time.Second

// site is a cluster of three machines with one iSCSI target.
type site struct {
	t        *testing.T
	ctx      context.Context
	layout   hosts.Layout
	machines []*machine
	writers  []*writer             // an initiator for each machine, which is its guest if the layout has guests
	local    []*writer             // an NBD client on each machine
	chosen   map[*machine][]string // the addresses that each has listened at after its set-up
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) run(m *machine, args ...string) string {
	s.t.Helper()
	out, err := m.run(s.ctx, args...)
	s.must(err)
	return out
}

func (s *site) await(check func() error) {
	s.t.Helper()
	s.must(eventually.Within(s.ctx, patience, checkPause, func(context.Context) error { return check() }))
}

func newSite(t *testing.T, layout hosts.Layout) *site {
	t.Helper()
	effort.Tools(t, "unshare", "ss")
	network, err := layout.New(3)
	hosts.Require(t, err)
	t.Cleanup(network.Close)
	s := &site{t: t, ctx: t.Context(), layout: layout, chosen: map[*machine][]string{}}
	// The pauses must be those of the network, and not of a disk that other tests keep busy.
	dir, err := os.MkdirTemp(scratch.Memory(), "pst") // short, as it has sockets in it
	s.must(err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(logsIn(dir))
		}
		os.RemoveAll(dir)
	})
	args := "--nbd 127.0.0.1:10809 --iscsi="
	if layout.Front != "" {
		args = "--nbd 127.0.0.1:10809,front --iscsi= --insecure-network"
	}
	for i := range network.Len() {
		m, err := newMachine(s.ctx, network.Host(i), filepath.Join(dir, fmt.Sprint("host", i+1)), args)
		s.must(err)
		t.Cleanup(func() { _ = m.powerOff(context.Background()) })
		s.machines = append(s.machines, m)
	}
	return s
}

// logsIn returns the ends of the daemons' logs.
func logsIn(dir string) (text string) {
	const tail = 6 << 10
	all, _ := filepath.Glob(filepath.Join(dir, "*/var/log/pstorage/*/*d.log"))
	for _, name := range all {
		log, _ := os.ReadFile(name)
		text += fmt.Sprintf("\n%s:\n%s", name, log[max(0, len(log)-tail):])
	}
	return text
}

// setUp creates the cluster with one disk in each host. Each then gets further addresses, and a
// second disk.
func (s *site) setUp() {
	command := []string{"init", cluster.Name}
	if s.layout.Back != "" {
		command = append(command, "--net-back", s.layout.Back, "--net-front", s.layout.Front)
	}
	for _, m := range s.machines {
		args := slices.Concat(command, []string{"--disk", m.disk(1)})
		if s.layout.Ambiguous {
			args = append(args, "-a", m.Address())
		}
		if token := regexp.MustCompile(`pst2\.[\w-]+`).FindString(s.run(m, args...)); token != "" {
			command = []string{"join", token}
		}
		at, err := m.listensAt(s.ctx)
		s.must(err)
		s.chosen[m] = at
		others := slices.DeleteFunc(slices.Clone(at), func(ip string) bool { return ip == m.Address() })
		front, _ := netip.ParsePrefix(s.layout.Front)
		if len(at) != len(others)+1 || front.IsValid() != (len(others) == 1 && front.Contains(netip.MustParseAddr(others[0]))) || len(others) > 1 {
			s.t.Fatalf("%s listens at %v, and not at %s and one address of each front network", m.name, at, m.Address())
		}
	}
	for _, m := range s.machines {
		s.must(m.AddAddresses())
		s.run(m, "disk", "add", m.disk(2))
		s.must(m.start(s.ctx, "csd", m.disk(2)))
	}
}

// serve creates the target, and starts its writers. stop verifies their data.
func (s *site) serve() (stop func()) {
	portals, create := []string{s.layout.Floating}, []string{"iscsi", "create", "-n", "san", "-a", s.layout.Floating}
	if s.layout.Floating == "" {
		portals, create = nil, create[:4]
		for _, m := range s.machines {
			portals, create = append(portals, m.Address()), append(create, "-a", m.Address()+"@"+m.name)
		}
	}
	first := s.machines[0]
	s.run(first, create...)
	s.run(first, "iscsi", "lun-add", "-t", "san", "-l", fmt.Sprint(lun), "-s", "64M")
	s.run(first, "iscsi", "start", "-t", "san", "--wait", "60s")
	ctx, cancel := context.WithCancel(s.ctx)
	start := func(name string, region int, dial func() (disk, error)) *writer {
		w := &writer{name: name, region: region, dial: dial, ended: make(chan struct{})}
		go w.run(ctx)
		s.t.Cleanup(w.disconnect)
		return w
	}
	for i, m := range s.machines {
		client, err := m.AddClient()
		s.must(err)
		s.run(m, "create", m.name, "-s", "64M")
		s.writers = append(s.writers, start("the initiator of "+m.name, i, initiator(client, i, portals)))
		s.local = append(s.local, start("the NBD client on "+m.name, i, localNBD(m.Host, m.name)))
	}
	return func() {
		cancel()
		for _, w := range s.all() {
			s.must(w.verify(s.ctx))
		}
	}
}

func (s *site) all() []*writer { return slices.Concat(s.writers, s.local) }

// ask returns the output of a command. That of stat is valid whatever its exit code.
func ask[T any](s *site, m *machine, args ...string) (view T, err error) {
	out, err := m.run(s.ctx, append(args, "--json")...)
	if json.Unmarshal([]byte(out), &view) == nil {
		return view, nil
	}
	return view, errors.Join(err, fmt.Errorf("%v printed %q", args, out))
}

// problems returns what stat reports on a machine.
func (s *site) problems(m *machine) (status views.Status, all []string, err error) {
	status, err = ask[views.Status](s, m, "stat")
	for _, c := range status.Conditions {
		all = append(all, c.Condition+": "+c.Summary)
	}
	return status, all, err
}

// awaitHealthy waits until stat has nothing to report, checks that each host still uses the
// addresses that it has chosen, and returns the host of the metadata leader.
func (s *site) awaitHealthy() (leader *machine) {
	s.t.Helper()
	var status views.Status
	s.await(func() (err error) {
		var problems []string
		status, problems, err = s.problems(s.machines[0])
		up := slices.DeleteFunc(slices.Clone(status.CS), func(cs views.CS) bool { return cs.Status != "active" })
		if err == nil && (status.Health != "healthy" || len(problems) > 0 || len(up) != 2*len(s.machines) || len(status.MDS) != len(s.machines)) {
			return fmt.Errorf("the cluster is %s with %d chunk servers: %s", status.Health, len(up), strings.Join(problems, "\n"))
		}
		return err
	})
	for _, m := range s.machines {
		at, err := m.listensAt(s.ctx)
		s.must(err)
		if at = slices.DeleteFunc(at, func(ip string) bool { return ip == s.layout.Floating }); !slices.Equal(at, s.chosen[m]) {
			s.t.Fatalf("%s listens at %v instead of %v", m.name, at, s.chosen[m])
		}
		if slices.ContainsFunc(status.MDS, func(mds views.MDS) bool { return mds.Leader && mds.Address == net.JoinHostPort(m.Address(), "2510") }) {
			leader = m
		}
	}
	if leader == nil {
		s.t.Fatalf("no host has the leader of %+v", status.MDS)
	}
	return leader
}

// awaitOwner waits until a machine reports that the target is served by a host that is wanted.
func (s *site) awaitOwner(asked *machine, wanted func(name string) bool) (owner string) {
	s.t.Helper()
	s.await(func() error {
		ha, err := ask[views.HA](s, asked, "shaman", "stat")
		if err == nil && (len(ha.Resources) != 1 || ha.Resources[0].Status != "active" || !wanted(ha.Resources[0].Node)) {
			return fmt.Errorf("the target is not where it should be: %+v", ha.Resources)
		} else if err == nil {
			owner = ha.Resources[0].Node
		}
		return err
	})
	return owner
}

// moveTo has a machine serve the target.
func (s *site) moveTo(m *machine) {
	s.t.Helper()
	if s.awaitOwner(m, func(string) bool { return true }) != m.name {
		s.run(m, "shaman", "move-to", "iscsi:"+targetName, m.name)
		s.awaitOwner(m, func(name string) bool { return name == m.name })
	}
}

// after returns the n-th machine after one.
func (s *site) after(m *machine, n int) *machine {
	return s.machines[(slices.Index(s.machines, m)+n)%len(s.machines)]
}
