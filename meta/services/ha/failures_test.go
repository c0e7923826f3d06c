package ha

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/meta/hapb"
	"pstorage/meta/leader"
	"pstorage/meta/monitoring/health"
)

func after(node string) string { return string(rune('a' + (node[0]-'a'+1)%3)) }

func TestAResourceFailsOverWhenItsDestinationDies(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		at, _ := l.served("r", time.Second)
		to := l.boxes[after(at)]
		to.set(func() { to.hangs = true })
		moved := make(chan error)
		go func() { moved <- l.move("r", to.id) }()
		time.Sleep(time.Second)
		to.end()
		l.served("r", leader.NodeLease+time.Second)
		if err := <-moved; err == nil || !strings.Contains(err.Error(), "is down") {
			t.Errorf("the move ends with %v", err)
		}
	})
}

func TestAResourceFailsOverBetweenTwoTriesOfAMove(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		at, _ := l.served("r", time.Second)
		l.boxes[at].set(func() { l.boxes[at].keeps = true })
		if _, err := l.now().Drain(context.Background(), &hapb.DrainRequest{Node: at}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(40 * time.Second) // the longest pause has begun
		l.boxes[at].end()
		l.served("r", leader.NodeLease+time.Second)
	})
}

func TestAResourceLeavesADaemonThatKeepsDying(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		at, _ := l.served("r", time.Second)
		restart := func() string {
			time.Sleep(10 * time.Second)
			l.boxes[at].set(func() { l.boxes[at].incarnation++ })
			l.boxes[at].hangUp()
			time.Sleep(time.Second)
			now, _ := l.served("r", 0)
			return now
		}
		if first, second, third := restart(), restart(), restart(); first != at || second != at || third == at {
			t.Fatalf("from %s: on %s, %s, %s", at, first, second, third)
		}
		if err := l.move("r", at); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if now, _ := l.served("r", 0); now != at {
			t.Errorf("it leaves again, for %s, without another restart", now)
		}
	})
}

func TestNetworkFaultsDoNotPreventALaterFailover(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		at, _ := l.served("r", time.Second)
		for range 4 {
			b := l.boxes[at]
			b.set(func() { b.isolated = true })
			time.Sleep(3 * time.Second)
			b.set(func() { b.isolated = false })
			time.Sleep(3 * time.Second)
			if at, _ = l.served("r", 0); at == b.id {
				t.Fatalf("it stays on the isolated node %s", at)
			}
		}
		l.boxes[at].end()
		l.lead()
		l.served("r", 2*leader.NodeLease)
	})
}

func TestFailuresOfHostsNeverBreakAResource(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		at, _ := l.served("r", time.Second)
		for range 6 {
			b := l.boxes[at]
			b.set(func() { b.cut = true })
			time.Sleep(leader.NodeLease + time.Second)
			at, _ = l.served("r", 0)
			b.set(func() { b.cut = false })
			time.Sleep(3 * time.Second)
		}
	})
}

func TestABrokenResourceRecoversByItself(t *testing.T) {
	for name, repair := range map[string]func(l *lab, at string) (repaired string){
		"on its node":     func(_ *lab, at string) string { return at },
		"on another node": func(_ *lab, at string) string { return after(at) },
		"on the third":    func(_ *lab, at string) string { return after(after(at)) },
		"its node dies":   func(l *lab, at string) string { l.boxes[at].end(); return after(at) },
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, func(l *lab) {
				for _, b := range l.boxes {
					b.set(func() { b.fails["r"] = true })
				}
				l.resource("r", 1)
				time.Sleep(5 * time.Minute)
				r := l.status("r")
				if r.Status != hapb.Resource_BROKEN || r.Generation > 10 {
					t.Fatalf("after five minutes of failures: %v", r)
				}
				b := l.boxes[repair(l, r.Node)]
				b.set(func() { b.fails["r"] = false; b.obey() })
				l.served("r", 2*lastRetry+5*time.Second)
				time.Sleep(time.Second)
				if r := l.status("r"); r.Status != hapb.Resource_ACTIVE {
					t.Errorf("once it works: %v", r)
				}
			})
		})
	}
}

func TestAResourceThatCannotBeStoppedIsReportedWithARemedy(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		at, _ := l.served("r", time.Second)
		b := l.boxes[at]
		b.set(func() { b.fails["r"], b.stuck = true, true; b.obey() })
		time.Sleep(time.Second)
		remedies := 0
		for second := range 100 {
			var found health.Condition
			l.conditions(func(c health.Condition) { found = c })
			if found.Severity != health.Blocked {
				t.Fatalf("after %d s: %+v", second, found)
			}
			if strings.Contains(found.What, "the mount is busy") && strings.Contains(found.Advice, "systemctl reboot") {
				remedies++
			}
			time.Sleep(time.Second)
		}
		if remedies < 80 { // between two stops, the node tries to start it
			t.Errorf("the remedy is shown for %d of 100 s", remedies)
		}
		b.end()
		l.served("r", 10*time.Second)
	})
}

// probes returns the addresses that the node of a resource is told to probe.
func (l *lab) probes(name string) (all []string) {
	b := l.boxes[l.status(name).Node]
	b.set(func() { all = b.orders.Orders[0].Probe })
	return all
}

func TestAnAddressIsProbedUntilItWasServed(t *testing.T) {
	inLab(t, func(l *lab) {
		each := func(change func(*box)) {
			for _, b := range l.boxes {
				b.set(func() { change(b) })
			}
		}
		each(func(b *box) { b.fails["r"] = true })
		l.resource("r", 1)
		time.Sleep(2 * time.Second)
		var conditions []string
		l.conditions(func(c health.Condition) { conditions = append(conditions, c.What) })
		if len(conditions) != 1 || !strings.Contains(conditions[0], "it does not start") {
			t.Errorf("conditions of a resource that fails: %q", conditions)
		}
		for _, then := range []func(){func() {}, l.lead, func() { time.Sleep(failTimeout) }} {
			then()
			time.Sleep(2 * time.Second)
			if got := l.probes("r"); !slices.Equal(got, []string{"10.0.0.1"}) {
				t.Fatalf("to probe: %v\n%s", got, l.log.text())
			}
		}
		each(func(b *box) { b.fails["r"] = false; b.obey() })
		at, _ := l.served("r", time.Second)
		time.Sleep(time.Second)
		each(func(b *box) { b.hangs = true })
		l.boxes[at].end()
		l.lead()
		time.Sleep(2 * leader.NodeLease)
		if got := l.probes("r"); l.status("r").Node == at || len(got) > 0 {
			t.Errorf("to probe in a failover: %v; %v", got, l.status("r"))
		}
	})
}

func TestTheStatusNamesAnAddressThatCannotMove(t *testing.T) {
	inLab(t, func(l *lab) {
		for name, last := range map[string]int{"moves": 1, "pinned": 201} {
			l.resource(name, last)
			l.served(name, time.Second)
		}
		time.Sleep(time.Second)
		if r := l.status("pinned"); r.Status != hapb.Resource_ACTIVE || !strings.Contains(r.Reason, "10.0.0.201 is a fixed address of host node-b") {
			t.Errorf("on a host's address: %v", r)
		}
		if r := l.status("moves"); r.Reason != "" {
			t.Errorf("on an address of its own: %v", r)
		}
	})
}
