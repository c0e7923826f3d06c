package agent

import (
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/hapb"
)

// Widen implements Widener.
func (p *fakePart) Widen(to *hapb.Part) bool { return to.GetTargetsAt() != "" }

// orderTarget orders a resource with an address: a single target, or all that share the address.
func (l *fakeLeader) orderTarget(action hapb.Order_Action, shared bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &hapb.Resource{Name: "single", Parts: []*hapb.Part{{Part: &hapb.Part_Script{Script: "t"}}, {Part: &hapb.Part_Address{Address: "192.0.2.1"}}}}
	if shared {
		r.Name, r.Parts[0] = "shared", &hapb.Part{Part: &hapb.Part_TargetsAt{TargetsAt: "192.0.2.1"}}
	}
	l.orders = &hapb.Orders{Joined: true, Orders: []*hapb.Order{{Resource: r, Generation: 1, Action: action}}}
	l.send()
}

func TestATargetKeepsRunningWhenOthersShareItsAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		records := Directory(t.TempDir())
		l := newAgentIn(t, records)
		l.expect(time.Second, "", "")
		l.orderTarget(serve, false)
		l.expect(time.Second, "t:start :start", "single=SERVING")
		l.orderTarget(serve, true)
		l.expect(time.Second, "t:start :start", "shared=SERVING")
		if all, err := records.Load(); err != nil || len(all) != 1 || all[0].Resource.Name != "shared" {
			t.Errorf("records: %v, %v", all, err)
		}
	})
}

func TestARenamedResourceIsNotStoppedWhileItHoldsTheAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newAgent(t)
		l.expect(time.Second, "", "")
		l.orderTarget(serve, false)
		l.expect(time.Second, "t:start :start", "single=SERVING")
		l.set(func() { l.hang[":force"] = true })
		l.orderTarget(stop, true)
		l.expect(time.Second, ":force", "shared=STOPPING")
		l.set(func() { clear(l.hang) })
	})
}
