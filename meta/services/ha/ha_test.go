package ha

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

func TestWhatADeadNodeServedGoesOnElsewhere(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		first, _ := l.served("r", time.Second)
		l.boxes[first].set(func() { l.boxes[first].cut = true })
		time.Sleep(leader.NodeHold)
		second, took := l.served("r", time.Second)
		if second == first || took > time.Second {
			t.Errorf("from %s to %s, %v after the lease of the node", first, second, took)
		}
		l.boxes[first].set(func() { l.boxes[first].cut = false })
		time.Sleep(time.Minute)
		if who := l.whoServes("r"); len(who) != 1 || who[0] != second {
			t.Errorf("it went back to %v", who)
		}
		r := l.status("r")
		if last := r.Events[len(r.Events)-1]; r.Status != hapb.Resource_ACTIVE || !strings.Contains(last.Why, "is down") || last.From != "node-"+first {
			t.Errorf("%v", r)
		}
	})
}

func TestClientsAreResetWhenTheLeaderDiesWithTheirNode(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		first, _ := l.served("r", time.Second)
		var connected []string
		for port := range 3 {
			connected = append(connected, fmt.Sprint("10.0.0.1:3260 10.0.0.77:4000", port))
			l.boxes[first].set(func() { l.boxes[first].clients = connected })
			time.Sleep(510 * time.Millisecond) // one heartbeat
			s := l.now()
			if err := s.read(); err != nil {
				t.Fatal(err)
			}
			s.mu.Lock()
			logged := s.nodes[first].Attendance.Connections
			s.mu.Unlock()
			if !slices.Equal(logged, connected) {
				t.Errorf("after the report of %q, the log has %q", connected, logged)
			}
		}
		l.boxes[first].end()
		l.lead()
		second, _ := l.served("r", 2*leader.NodeLease)
		l.boxes[second].set(func() {
			if got := l.boxes[second].orders.Orders[0].Clients; !slices.Equal(got, connected) {
				t.Errorf("node %s is to reset %q", second, got)
			}
		})
	})
}

func TestAResourceIsInUseWhileClientsAreConnected(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		node, _ := l.served("r", time.Second)
		for _, connected := range [][]string{nil, {"10.0.0.1:10809 10.0.0.77:40000"}, nil} {
			l.boxes[node].set(func() { l.boxes[node].clients = connected })
			time.Sleep(2 * time.Second)
			if got := l.now().InUse(); len(got) != len(connected) {
				t.Errorf("with the clients %q, %q are in use", connected, got)
			}
		}
	})
}

func TestWhatClientsCannotReachGoesOnElsewhere(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		first, _ := l.served("r", time.Second)
		time.Sleep(time.Second)
		isolate := func(is bool, ids ...string) {
			for _, id := range ids {
				l.boxes[id].set(func() { l.boxes[id].isolated = is })
				time.Sleep(200 * time.Millisecond)
			}
			time.Sleep(3 * time.Second)
		}
		l.boxes["a"].set(func() {
			if peers := l.boxes["a"].orders.Peers; !slices.Equal(peers, []string{"10.0.0.201", "10.0.0.202"}) {
				t.Errorf("node a is to ask %v", peers)
			}
		})
		isolate(true, "a", "b", "c")
		isolate(false, "c", "b", "a")
		if r := l.status("r"); r.Generation != 1 {
			t.Errorf("it moves when the switch fails for all: %v", r.Events)
		}
		isolate(true, first)
		if second, _ := l.served("r", 0); second == first || !strings.Contains(l.log.text(), "is cut off from the network of 10.0.0.1") {
			t.Errorf("from %s to %s\n%s", first, second, l.log.text())
		}
		var conditions []string
		l.conditions(func(c health.Condition) { conditions = append(conditions, c.Code.String()+" "+c.Object) })
		if !slices.Equal(conditions, []string{"ha-node-isolated node-" + first}) {
			t.Errorf("conditions: %v", conditions)
		}
	})
}

func (l *lab) move(name, node string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_, err := l.now().Move(ctx, &hapb.MoveRequest{Name: name, Node: node})
	return err
}

func TestAMoveByRequestHasNoGap(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		at, _ := l.served("r", time.Second)
		for i := range 10 {
			to := string(rune('a' + (at[0]-'a'+1)%3))
			began := time.Now()
			if err := l.move("r", "node-"+to); err != nil {
				t.Fatalf("move %d: %v\n%s", i, err, l.log.text())
			}
			if took := time.Since(began); len(l.whoServes("r")) != 1 || l.whoServes("r")[0] != to || took > 100*time.Millisecond {
				t.Fatalf("on %v after %v", l.whoServes("r"), took)
			}
			at = to
		}
	})
}

func TestWhatCannotBeHandedOverIsServedOn(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		at, _ := l.served("r", time.Second)
		l.boxes[at].set(func() { l.boxes[at].keeps = true })
		err := l.move("r", "")
		if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "it is busy") {
			t.Errorf("%v", err)
		}
		if who := l.whoServes("r"); len(who) != 1 || who[0] != at {
			t.Errorf("served by %v", who)
		}
	})
}

func TestADrainedNodeServesNothing(t *testing.T) {
	inLab(t, func(l *lab) {
		for i := range 6 {
			l.resource(fmt.Sprint("r", i), i+1)
		}
		time.Sleep(time.Second)
		drain := func(undo bool) {
			if _, err := l.now().Drain(context.Background(), &hapb.DrainRequest{Node: "node-a", Undo: undo}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Second)
		}
		count := func() (n int) {
			for i := range 6 {
				if who := l.whoServes(fmt.Sprint("r", i)); len(who) == 1 && who[0] == "a" {
					n++
				}
			}
			return n
		}
		if count() != 2 {
			t.Errorf("%d resources of 6 on one of three nodes", count())
		}
		if drain(false); count() != 0 {
			t.Errorf("%d are left on a drained node\n%s", count(), l.log.text())
		}
		if drain(true); count() != 0 {
			t.Error("something went back by itself")
		}
	})
}

func TestAStoppedResourceKeepsNoNodeFromBeingDrained(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		at, _ := l.served("r", time.Second)
		stopped := l.status("r")
		stopped.Stopped = true
		if _, err := l.now().SetResource(context.Background(), &hapb.SetResourceRequest{Resource: stopped}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if n, err := l.now().Drain(context.Background(), &hapb.DrainRequest{Node: at}); err != nil || n.Status != hapb.Node_DRAINED {
			t.Errorf("%v, %v", n, err)
		}
	})
}

func TestCleanupClearsABrokenResource(t *testing.T) {
	inLab(t, func(l *lab) {
		fail := func(does bool) {
			for _, b := range l.boxes {
				b.set(func() { b.fails["r"] = does })
			}
		}
		fail(true)
		l.resource("r", 1)
		time.Sleep(time.Minute)
		if r := l.status("r"); r.Status != hapb.Resource_BROKEN || !strings.Contains(r.Reason, "it does not start") {
			t.Fatalf("%v\n%s", r, l.log.text())
		}
		fail(false)
		out, err := l.now().CleanupBroken(context.Background(), &hapb.CleanupBrokenRequest{})
		if err != nil || len(out.Names) != 1 {
			t.Fatalf("%v, %v", out, err)
		}
		for _, b := range l.boxes {
			b.hangUp()
		}
		l.served("r", 10*time.Second)
		time.Sleep(time.Second)
		if r := l.status("r"); r.Status != hapb.Resource_ACTIVE {
			t.Errorf("%v", r)
		}
	})
}

// R16proof: the leader that proposes a move loses the answer, and its successor has the entry.
func TestAMoveWhoseOutcomeIsNotKnownIsNotTakenBack(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		at, _ := l.served("r", time.Second)
		l.loses.Store(true)
		moved := make(chan error)
		go func() { moved <- l.move("r", "") }()
		time.Sleep(100 * time.Millisecond)
		l.loses.Store(false)
		l.lead()
		if err := <-moved; err == nil || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v", err)
		}
		if now, _ := l.served("r", 10*time.Second); now == at {
			t.Errorf("it is on %s, as before", now)
		}
	})
}

func TestACopyOfANodeIsRefused(t *testing.T) {
	inLab(t, func(l *lab) {
		s := l.now()
		hello := &hapb.Hello{HostId: "a", Name: "copy", Place: "elsewhere", Client: make([]byte, 16)}
		_, err := s.open(context.Background(), &hapb.FromNode{Number: 1, Hello: hello})
		if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "host-id --new") {
			t.Errorf("%v", err)
		}
	})
}

func TestANodeThatServesDoesNotLeave(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		at, _ := l.served("r", time.Second)
		for _, force := range []bool{false, true} {
			if _, err := l.now().Leave(context.Background(), &hapb.LeaveRequest{Node: at, Force: force}); status.Code(err) != codes.FailedPrecondition {
				t.Errorf("force %v: %v", force, err)
			}
		}
		l.boxes[at].end()
		time.Sleep(10 * time.Second)
		if _, err := l.now().Leave(context.Background(), &hapb.LeaveRequest{Node: at}); err != nil {
			t.Error(err)
		}
	})
}

// R16verify: a leader that does not know that it was deposed renews no lease.
func TestNoLeaseIsRenewedWithoutAProofOfLeading(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		l.served("r", time.Second)
		l.deposed.Store(true)
		time.Sleep(leader.NodeHold + time.Second)
		if who := l.whoServes("r"); len(who) > 0 {
			t.Errorf("%v serve", who)
		}
		l.deposed.Store(false)
	})
}

// R16first, R16proof: the node lives again while the entry is on its way.
func TestANodeThatComesBackDoesNotServeWhatIsGoingElsewhere(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		at, _ := l.served("r", time.Second)
		l.before.Store(new(func() {
			l.boxes[at].set(func() { l.boxes[at].cut = false })
			time.Sleep(3 * time.Second)
			if who := l.whoServes("r"); len(who) > 0 || !l.boxes[at].isValid() {
				t.Errorf("%v serve", who)
			}
		}))
		l.boxes[at].set(func() { l.boxes[at].cut = true })
		time.Sleep(10 * time.Second)
		l.served("r", time.Second)
	})
}

// R16orders: a report that nothing is left may be older than an order to serve.
func TestAnOldReportDoesNotCount(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		at, _ := l.served("r", time.Second)
		s := l.now()
		s.mu.Lock()
		defer s.mu.Unlock()
		x, m := s.sessions[at], &move{from: at, to: "b", phase: handing, began: time.Now()}
		s.moves["r"] = m
		stop := s.renew(x)
		x.report = &hapb.Report{Orders: stop.Number}
		if !s.handed("r", m) {
			t.Error("a report that follows the order does not count")
		}
		m.phase = preparing
		s.renew(x)
		if s.handed("r", m) {
			t.Error("it counts while the node is to serve")
		}
		m.phase = handing
		s.renew(x)
		if s.handed("r", m) {
			t.Error("an old report counts for a later order")
		}
		delete(s.moves, "r")
	})
}

// lagging has messages take up to half a second, some more.
func lagging(seed uint64) func() time.Duration {
	var mu sync.Mutex
	r := rand.New(rand.NewPCG(seed, 1))
	return func() time.Duration {
		mu.Lock()
		defer mu.Unlock()
		if r.IntN(10) == 0 {
			return time.Duration(r.IntN(2000)) * time.Millisecond
		}
		return time.Duration(r.IntN(200)) * time.Millisecond
	}
}

// Whatever happens to nodes and leaders, no two nodes serve the same; and when it is over, all is
// served.
func TestOneNodeServesWhateverHappens(t *testing.T) {
	for seed := range effort.Seeds(t, 8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inLab(t, func(l *lab) {
				r := rand.New(rand.NewPCG(seed, 0))
				for i := range 4 {
					l.resource(fmt.Sprint("r", i), i+1)
				}
				l.cluster.Config("ha.max_moves", "1000")
				var over atomic.Bool // the delays end too, since two long ones in a row outlast a lease
				lag := lagging(seed)
				l.mu.Lock()
				l.lag = func() time.Duration {
					if over.Load() {
						return 0
					}
					return lag()
				}
				l.mu.Unlock()
				for range 60 {
					l.disturb(r)
					time.Sleep(time.Duration(r.IntN(3000)) * time.Millisecond)
				}
				for _, b := range l.boxes {
					b.set(func() { b.cut, b.keeps = false, false })
				}
				over.Store(true)
				time.Sleep(time.Minute)
				for i := range 4 {
					l.served(fmt.Sprint("r", i), time.Second)
				}
			})
		})
	}
}

func (l *lab) disturb(r *rand.Rand) {
	b := l.boxes[string(rune('a'+r.IntN(3)))]
	switch r.IntN(8) {
	case 0, 1:
		b.set(func() { b.cut = !b.cut })
	case 2:
		b.hangUp()
	case 3:
		b.set(func() { b.keeps = !b.keeps })
	case 4:
		l.lead()
	case 5, 6:
		name := fmt.Sprint("r", r.IntN(4))
		go func() { _ = l.move(name, "") }()
	case 7: // the daemon is restarted; what it had is stopped
		b.set(func() { b.incarnation++; b.runs, b.until = map[string]uint64{}, time.Time{} })
		b.hangUp()
	}
}

// Clients that wait for an answer do not notice that a node is dead: the next one resets them.
func TestTheNextNodeKnowsWhoWasConnected(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		at, _ := l.served("r", time.Second)
		l.boxes[at].set(func() { l.boxes[at].clients = []string{"10.0.0.1:3260 10.0.0.99:40000"} })
		time.Sleep(time.Second)
		if err := l.move("r", ""); err != nil {
			t.Fatal(err)
		}
		for id, b := range l.boxes {
			want := 0
			if id != at && b.serves("r") {
				want = 1
			}
			b.mu.Lock()
			for _, o := range b.orders.Orders {
				if len(o.Clients) != want {
					t.Errorf("node %s: %v", id, o)
				}
			}
			b.mu.Unlock()
		}
	})
}

// Who takes over need not wait for chunk servers that have died with the node. Those that live on
// stay.
func TestADeadNodesChunkServersAreDownWithIt(t *testing.T) {
	inLab(t, func(l *lab) {
		dead, alive, elsewhere := l.cluster.Add("node-a"), l.cluster.Add("node-a"), l.cluster.Add("node-b")
		time.Sleep(5 * time.Second)
		dead.Hang()
		elsewhere.Hang()
		l.boxes["a"].end()
		time.Sleep(leader.NodeLease + 10*time.Millisecond)
		out, err := l.cluster.Leader().Status(context.Background(), &metapb.StatusRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range out.Servers {
			want := metapb.Server_ACTIVE
			if s.Id == dead.ID {
				want = metapb.Server_INACTIVE
			}
			if s.State != want {
				t.Errorf("server %d is %v, want %v (silent with its node: %d, alive: %d, on a live node: %d)", s.Id, s.State, want, dead.ID, alive.ID, elsewhere.ID)
			}
		}
	})
}

func TestTargetsAreServedInTurn(t *testing.T) {
	inLab(t, func(l *lab) {
		target := &fsmpb.Target{Name: "t", Host: "a", Portals: []*fsmpb.Portal{{Address: "10.0.0.1"}}}
		made := l.cluster.Do(&fsmpb.Command{Command: &fsmpb.Command_CreateTarget{CreateTarget: &fsmpb.CreateTarget{Target: target}}}).(*fsmpb.Target)
		made = proto.CloneOf(made)
		made.Enabled = true
		l.cluster.Do(&fsmpb.Command{Command: &fsmpb.Command_SetTarget{SetTarget: &fsmpb.SetTarget{Revision: made.Revision, Target: made}}})
		name := fsm.TargetResource + made.Name
		if at, _ := l.served(name, time.Second); at != "a" {
			t.Errorf("it is registered on a, and served by %s", at)
		}
		l.boxes["a"].end()
		time.Sleep(leader.NodeLease)
		at, _ := l.served(name, time.Second)
		_ = l.cluster.Machine.View(func(v *fsm.View) error {
			if now, err := v.Target(made.Name); err != nil || now.Host != at {
				t.Errorf("served by %s, registered on %v, %v", at, now, err)
			}
			return nil
		})
	})
}

// A resource's address is free only when nobody has it any more.
func TestWhatRunsIsNotDeleted(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		l.served("r", time.Second)
		remove := func(want codes.Code) {
			t.Helper()
			if _, err := l.now().DeleteResource(context.Background(), &hapb.DeleteResourceRequest{Name: "r"}); status.Code(err) != want {
				t.Errorf("%v, want %v", err, want)
			}
		}
		remove(codes.FailedPrecondition)
		parts := l.status("r").Parts
		if _, err := l.now().SetResource(context.Background(),
			&hapb.SetResourceRequest{Resource: &hapb.Resource{Name: "r", Parts: parts, Stopped: true}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if who := l.whoServes("r"); len(who) > 0 {
			t.Errorf("%v serve what was stopped", who)
		}
		remove(codes.OK)
		remove(codes.NotFound)
	})
}

func TestWhatRunsProgramsHasTimeToEnd(t *testing.T) {
	for kind, want := range map[uint32]time.Duration{fsm.TargetPart: handOverTimeout, fsm.VolumePart: handOverTimeout,
		fsm.MountPart: programTimeout, fsm.UnitPart: programTimeout, fsm.ScriptPart: programTimeout} {
		r := &fsmpb.Resource{Settings: &fsmpb.ResourceSettings{Parts: []*fsmpb.Part{{Kind: kind}, {Kind: fsm.AddressPart}}}}
		if got := timeOf(r); got != want {
			t.Errorf("part of kind %d: %v, want %v", kind, got, want)
		}
	}
}
