package targets

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/targetpb"
)

// machine is a node that has an identity.
type machine struct {
	r               *registry
	id, name, place string
	beside          string
	has             uint64
	refused         *targetpb.RefusedHost
	targets         []string
}

func (m *machine) request() *targetpb.SyncRequest {
	place := ""
	if m.place != "" {
		place = m.place + "/1" // the boot, and the file
	}
	return &targetpb.SyncRequest{Host: m.name, HostName: m.name, HostId: m.id, Place: place, Beside: m.beside, Incarnation: 1, Revision: m.has}
}

// sync sends the machine's report, as its daemon does.
func (m *machine) sync() error {
	out, err := m.r.Sync(background, m.request())
	if err != nil {
		return err
	}
	if m.refused = out.Refused; m.refused != nil {
		m.beside = m.refused.Live.Place
	}
	if out.Changed {
		m.has, m.targets = out.Revision, nil
		for _, t := range out.Targets {
			m.targets = append(m.targets, t.Name)
		}
	}
	return nil
}

// has fails the test unless the machine is assigned the target, or not.
func (m *machine) mustHave(target bool) {
	m.r.t.Helper()
	if err := m.sync(); err != nil {
		m.r.t.Errorf("%s at %s: %v", m.name, m.place, err)
	}
	if got := len(m.targets) == 1; got != target {
		m.r.t.Errorf("%s at %s has the target: %v, want %v (refused: %v)", m.name, m.place, got, target, m.refused)
	}
}

// live lets time pass while machines send reports.
func live(d time.Duration, all ...*machine) {
	for ; d > 0; d -= time.Second {
		time.Sleep(time.Second)
		for _, m := range all {
			_ = m.sync()
		}
	}
}

// Targets that were registered by a host's name move to its identity, and the host can then be
// renamed.
func TestARenamedHostKeepsItsTargets(t *testing.T) {
	bubble(t, func(r *registry) {
		r.create("t", "10.0.0.1", "n")
		m := &machine{r: r, id: "1", name: "n", place: "x"}
		m.mustHave(true)
		m.name, m.place = "renamed", "y" // and booted
		live(silentAfter)
		m.mustHave(true)
		if _, x := r.status("t"); x.Host != "renamed" || x.HostId != "1" || x.HostName != "renamed" {
			t.Errorf("%v", x)
		}
		r.lead() // the new leader has heard of no host
		if _, x := r.status("t"); x.HostName != "renamed" {
			t.Errorf("the new leader calls it %q", x.HostName)
		}
		_, err := r.StartTarget(background, &targetpb.StartTargetRequest{Name: "t", Host: "n", HostId: "2"})
		r.want(codes.FailedPrecondition, err)
		ok[*targetpb.Target](r)(r.StartTarget(background, &targetpb.StartTargetRequest{Name: "t", Host: "renamed"})) // an earlier version's command
	})
}

// A request that was checked before the host's first report can commit after it.
func TestATargetThatWasRegisteredByNameTooLateReachesItsHost(t *testing.T) {
	bubble(t, func(r *registry) {
		m := &machine{r: r, id: "1", name: "n", place: "x"}
		m.mustHave(false)
		late := &fsmpb.Target{Name: testTarget, Host: "n", Portals: portalsIn([]*targetpb.Portal{{Address: "10.0.0.1"}})}
		ok[any](r)(r.propose(background, &fsmpb.Command{Command: &fsmpb.Command_CreateTarget{CreateTarget: &fsmpb.CreateTarget{Target: late}}}))
		_, err := r.StartTarget(background, &targetpb.StartTargetRequest{Name: "t", Host: "n", HostId: "2"})
		r.want(codes.FailedPrecondition, err)
		ok[*targetpb.Target](r)(r.StartTarget(background, &targetpb.StartTargetRequest{Name: "t", Host: "n", HostId: "1"}))
		m.mustHave(true)
	})
}

// A machine that was reinstalled has lost its identity, and has its old name.
func TestAHostThatWasRecreatedGetsItsTargets(t *testing.T) {
	bubble(t, func(r *registry) {
		r.create("t", "10.0.0.1", "n")
		old := &machine{r: r, id: "1", name: "n", place: "x"}
		old.mustHave(true)
		live(silentAfter)
		next := &machine{r: r, id: "2", name: "n", place: "y"}
		next.mustHave(true)
	})
}

func TestTheSecondOfTwoHostsServesNothing(t *testing.T) {
	for what, second := range map[string]machine{
		"a clone":             {id: "1", name: "n", place: "y"},
		"a renamed clone":     {id: "1", name: "m", place: "y"},
		"another of the name": {id: "2", name: "n", place: "y"},
	} {
		t.Run(what, func(t *testing.T) {
			bubble(t, func(r *registry) {
				r.create("t", "10.0.0.1", "n")
				first := &machine{r: r, id: "1", name: "n", place: "x"}
				first.mustHave(true)
				second.r = r
				time.Sleep(time.Second)
				r.want(codes.Unavailable, second.sync()) // the first may have been this one, a moment ago
				live(time.Second, first)
				second.mustHave(false)
				if s := second.refused; s == nil || s.Live.Place != "x/1" || s.SameId != (second.id == "1") {
					t.Fatalf("refused: %v", s)
				}
				if list := ok[*targetpb.ListTargetsReply](r)(r.ListTargets(background, &targetpb.ListTargetsRequest{})); len(list.Refused) != 1 {
					t.Errorf("listed: %v", list.Refused)
				}
				var duplicates []string
				r.Duplicates(nil, func(c health.Condition) { duplicates = append(duplicates, c.What) })
				if len(duplicates) != 1 || !strings.Contains(duplicates[0], "cannot serve iSCSI targets") {
					t.Errorf("the cluster's health: %q", duplicates)
				}
				if !strings.Contains(r.log.String(), "cannot serve iSCSI targets because host n has the same") {
					t.Errorf("the log says %s", r.log.String())
				}
				if second.id == first.id {
					_, err := r.StartTarget(background, &targetpb.StartTargetRequest{Name: "t", Host: second.name, HostId: second.id, Boot: "y"})
					r.want(codes.FailedPrecondition, err)
					ok[*targetpb.Target](r)(r.StartTarget(background, &targetpb.StartTargetRequest{Name: "t", Host: first.name, HostId: first.id, Boot: "x"}))
				}
				// The first is rebooted, which takes a while, and a new leader knows nothing of all that.
				live(2*silentAfter, &second)
				second.mustHave(false)
				r.lead()
				second.mustHave(false)
				first.place = "z"
				for range 2 * silentAfter / time.Second {
					live(time.Second, first, &second)
				}
				first.mustHave(true)
				second.mustHave(false)
				// The copy gets an identity and a name of its own.
				own := &machine{r: r, id: "3", name: "own", place: "y"}
				own.mustHave(false)
				if own.refused != nil {
					t.Errorf("still refused: %v", own.refused)
				}
			})
		})
	}
}

// A host is accepted again at once after its daemon was killed, and after a reboot if the daemon
// had ended in order.
func TestARestartedHostWaitsForNobody(t *testing.T) {
	bubble(t, func(r *registry) {
		r.create("t", "10.0.0.1", "n")
		m := &machine{r: r, id: "1", name: "n", place: "x"}
		m.mustHave(true)
		m.has = 0
		m.mustHave(true)
		farewell := m.request()
		farewell.Leaving = true
		ok[*targetpb.SyncReply](r)(r.Sync(background, farewell))
		m.place, m.has = "y", 0
		m.mustHave(true)
		m.place, m.has = "z", 0 // without a farewell
		r.want(codes.Unavailable, m.sync())
		time.Sleep(silentAfter)
		m.mustHave(true)
	})
}

// A new leader does not know yet which hosts are alive.
func TestANewLeaderGivesTargetsToNoOther(t *testing.T) {
	bubble(t, func(r *registry) {
		r.create("t", "10.0.0.1", "n")
		first := &machine{r: r, id: "1", name: "n", place: "x"}
		first.mustHave(true)
		r.lead()
		clone := &machine{r: r, id: "1", name: "n", place: "y"}
		r.want(codes.Unavailable, clone.sync())
		first.mustHave(true)
		live(2*time.Second, clone, first)
		clone.mustHave(false)
	})
}

// Daemons of an earlier version send no identity.
func TestAnEarlierDaemonIsKnownByItsName(t *testing.T) {
	bubble(t, func(r *registry) {
		r.create("t", "10.0.0.1", "n")
		m := &machine{r: r, name: "n"}
		m.mustHave(true)
		m.id, m.place, m.has = "1", "x", 0 // upgraded
		m.mustHave(true)
		live(silentAfter)
		m.id, m.place, m.has = "", "", 0 // and back
		m.mustHave(true)
	})
}
