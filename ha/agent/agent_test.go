package agent

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"pstorage/meta/hapb"
)

const (
	serve    = hapb.Order_SERVE
	prepare  = hapb.Order_PREPARE
	handOver = hapb.Order_HAND_OVER
	stop     = hapb.Order_STOP
)

// expect waits for d, and compares what happened to the parts, and what the leader was told. Events
// of two resources may be in any order: then both are given, with a bar between.
func (l *fakeLeader) expect(d time.Duration, events, states string) {
	l.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	if got := l.events.take(); !slices.Contains(strings.Split(events, "|"), got) {
		l.t.Errorf("parts: %q, want %q", got, events)
	}
	if got := l.states(); got != states {
		l.t.Errorf("reported: %q, want %q", got, states)
	}
}

func TestPartsStartInOrderAndStopInReverse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newAgent(t)
		l.expect(time.Second, "", "")
		l.order(serve, 0, "one:a,b,c")
		l.expect(time.Second, "a:start b:start c:start", "one=SERVING")
		l.order(serve, 0, "one:a,b,c", "two:d")
		l.expect(time.Second, "d:start", "one=SERVING two=SERVING")
		l.order(serve, 0, "one:a,x", "two:d") // parts have changed: a stays
		l.expect(time.Second, "c:force b:force x:start", "one=SERVING two=SERVING")
		l.order(serve, 0, "one:a,x") // what is not named has to stop
		l.expect(time.Second, "d:force", "one=SERVING")
		l.order(stop, 0, "one:a,x")
		l.expect(time.Second, "x:force a:force", "one=STOPPED")
		l.order(serve, 0)
		l.expect(time.Second, "", "")
		l.order(serve, 0, "one:a,b")
		l.expect(time.Second, "a:start b:start", "one=SERVING")
	})
}

// TestEveryStepMayFailOnce: each start and stop of each part fails once, is reported with its
// reason, and tried again.
func TestEveryStepMayFailOnce(t *testing.T) {
	for _, part := range []string{"a", "b", "c"} {
		synctest.Test(t, func(t *testing.T) {
			l := newAgent(t)
			l.fail[part+":start"] = true
			l.order(serve, 0, "one:a,b,c")
			begun, rest, _ := strings.Cut("a:start b:start c:start", part+":start")
			l.expect(firstRetry/2, begun+part+":start", "one=FAILED(script "+part+": broken)")
			l.expect(time.Second, part+":start"+rest, "one=SERVING")

			l.set(func() { l.fail[part+":force"] = true })
			l.order(stop, 0, "one:a,b,c")
			ended, rest, _ := strings.Cut("c:force b:force a:force", part+":force")
			l.expect(firstRetry/2, ended+part+":force", "one=STOPPING(script "+part+": broken)")
			l.expect(time.Second, part+":force"+rest, "one=STOPPED")
		})
	}
}

func TestWhatANodeDoesNotKnowIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newAgent(t)
		l.order(serve, 0, "one:a,unknown")
		l.expect(time.Second, "", "one=FAILED(script unknown: not on this node)")
	})
}

// TestNothingIsServedTwoSecondsAfterTheLastRenewalWasSent: the leader falls silent while one part
// hangs. The others are suspended in time, and go on only by new orders.
func TestNothingIsServedTwoSecondsAfterTheLastRenewalWasSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newAgent(t)
		l.hang["b:start"] = true
		l.order(serve, 0, "one:a,b")
		l.expect(time.Second, "a:start b:start", "one=STARTING")
		l.order(serve, 0, "one:a,b", "two:c")
		l.expect(10*time.Second, "c:start", "one=STARTING two=SERVING")
		l.set(func() { l.mute = true })
		last := l.lease.Until()
		l.expect(3*time.Second, "a:suspend@"+last.String()+" c:suspend@"+last.String(), "one=STARTING two=SERVING")
		l.expect(time.Minute, "", "one=STARTING two=SERVING")
		l.set(func() { l.mute = false; l.orders = nil; clear(l.hang) })
		l.expect(5*time.Second, "", "one=STARTING two=STARTING") // confirmed, but without orders
		l.order(serve, 0, "one:a,b")                             // the other one is on another node by now
		l.expect(5*time.Second, "c:force a:start b:start|a:start b:start c:force|a:start c:force b:start", "one=SERVING")
	})
}

func TestAResourceIsPreparedWhileAnotherNodeServesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newAgent(t)
		l.order(prepare, 0, "one:a,b")
		l.expect(time.Second, "a:prepare b:prepare", "one=PREPARED")
		l.order(serve, 0, "one:a,b")
		l.expect(time.Second, "a:start b:start", "one=SERVING")
		if !slices.Equal(l.clients, []string{"client"}) {
			t.Errorf("the parts know of the clients %q", l.clients)
		}
	})
}

func TestAResourceIsHandedOverOnceItsRequestsAreDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newAgent(t)
		l.order(serve, 0, "one:a,b")
		l.expect(time.Second, "a:start b:start", "one=SERVING")
		l.order(handOver, 2*time.Second, "one:a,b")
		l.expect(0, "b:quiesce a:quiesce b:stop a:stop", "one=STOPPED")
		if got := l.last.Serving[0].Clients; !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("clients for the next node: %q", got)
		}
		l.expect(time.Minute, "", "one=STOPPED") // the order stands, and nothing starts again
	})
}

// TestWhatCannotBeHandedOverInTimeIsServedOn: each step hangs or fails once.
func TestWhatCannotBeHandedOverInTimeIsServedOn(t *testing.T) {
	for step, want := range map[string][2]string{
		"b:quiesce": {"b:quiesce a:resume b:resume", "script b"},
		"a:quiesce": {"b:quiesce a:quiesce a:resume b:resume", "script a"},
		"b:stop":    {"b:quiesce a:quiesce b:stop b:start a:resume b:resume", "script b"},
		"a:stop":    {"b:quiesce a:quiesce b:stop a:stop a:start b:start a:resume b:resume", "script a"},
	} {
		for _, hangs := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				l := newAgent(t)
				l.order(serve, 0, "one:a,b")
				l.expect(time.Second, "a:start b:start", "one=SERVING")
				reason := "broken"
				if hangs {
					l.set(func() { l.hang[step] = true })
					reason = "context deadline exceeded"
				} else {
					l.set(func() { l.fail[step] = true })
				}
				l.order(handOver, 2*time.Second, "one:a,b")
				l.expect(3*time.Second, want[0], "one=KEPT("+want[1]+": "+reason+")")
				l.set(func() { clear(l.hang) })
				l.order(serve, 0, "one:a,b")
				l.expect(time.Second, "", "one=SERVING")
			})
		}
	}
}

// TestAnOrderEndsTheOneBefore: a node that hangs in a start can be told to stop.
func TestAnOrderEndsTheOneBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newAgent(t)
		l.hang["b:start"] = true
		l.order(serve, 0, "one:a,b")
		l.expect(time.Minute, "a:start b:start", "one=STARTING")
		l.order(stop, 0, "one:a,b")
		l.expect(0, "b:force a:force", "one=STOPPED")
	})
}

func TestANodeThatLeavesStopsWhatItServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newAgent(t)
		l.order(serve, 0, "one:a")
		l.expect(time.Second, "a:start", "one=SERVING")
		l.set(func() { l.orders = &hapb.Orders{}; l.send() })
		l.expect(time.Second, "a:force", "")
		if l.lease.bound {
			t.Error("the lease is still bound")
		}
	})
}

// The leader moves only what has failed without a break, so a slow retry must not hide the failure.
func TestAResourceStaysFailedWhileItsStartIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newAgent(t)
		l.fail["a:start"] = true
		l.order(serve, 0, "one:a")
		l.expect(firstRetry/2, "a:start", "one=FAILED(script a: broken)")
		l.set(func() { l.hang["a:start"] = true })
		l.expect(10*time.Second, "a:start", "one=FAILED(script a: broken)")
	})
}

func TestAnyFailureFitsIntoAHeartbeat(t *testing.T) {
	for _, output := range []string{"", "f\xfcr", strings.Repeat("ü", 5000), strings.Repeat("\xffx", 5000)} {
		a := &Agent{runners: map[string]*runner{"one": {state: hapb.Serving_FAILED, failure: "script a: " + output + " denied"}}}
		got := a.report().GetServing()[0].GetFailure()
		if len(got) > maxFailure || !utf8.ValidString(got) || !strings.HasPrefix(got, "script a: ") || !strings.HasSuffix(got, " denied") {
			t.Errorf("output %.20q is reported as %d bytes: %.40q", output, len(got), got)
		}
	}
}

// checkedPart is a part whose check has a given result.
type checkedPart struct {
	Part
	err error
}

func (p checkedPart) Check(context.Context) error { return p.err }

func TestAnImpairedPartIsReportedAndHidesNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newAgent(t)
		l.order(serve, 0, "one:impaired,a")
		l.expect(time.Second, "impaired:start a:start", "one=SERVING(script impaired: broken)")
		l.order(serve, 0, "one:impaired,failing")
		l.expect(time.Second, "a:force failing:start", "one=FAILED(script failing: broken)")
	})
}
