package ha

import (
	"fmt"
	"testing"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/leader"
)

const sharedResource = fsm.TargetResource + "10.0.0.1"

// share starts targets that all have the same address on node a.
func (l *lab) share(count int) {
	for i := range count {
		t := &fsmpb.Target{Name: fmt.Sprint("t", i), Host: "a", Portals: []*fsmpb.Portal{{Address: "10.0.0.1"}}}
		t = l.cluster.Do(&fsmpb.Command{Command: &fsmpb.Command_CreateTarget{CreateTarget: &fsmpb.CreateTarget{Target: t}}}).(*fsmpb.Target)
		t.Enabled = true
		l.cluster.Do(&fsmpb.Command{Command: &fsmpb.Command_SetTarget{SetTarget: &fsmpb.SetTarget{Revision: t.Revision, Target: t}}})
	}
	l.served(sharedResource, time.Second)
}

// allOn checks that a node serves the shared address, and that all targets are registered there.
func (l *lab) allOn(node string) {
	l.t.Helper()
	if at, _ := l.served(sharedResource, time.Second); at != node {
		l.t.Errorf("served on %s, want %s", at, node)
	}
	_ = l.now().leader.View(func(v *fsm.View) error {
		for _, t := range v.Targets() {
			if t.Host != node {
				l.t.Errorf("%s is registered on %s, want %s", t.Name, t.Host, node)
			}
		}
		return nil
	})
}

func TestTargetsThatShareAnAddressMoveTogether(t *testing.T) {
	inLab(t, func(l *lab) {
		l.share(20)
		one := fsm.TargetResource + fsm.TargetPrefix + "t7"
		if r := l.status(one); r.Name != sharedResource || len(r.Targets) != 20 {
			t.Errorf("%v", r)
		}
		if err := l.move(one, "b"); err != nil {
			t.Fatal(err)
		}
		l.allOn("b")
		if _, err := l.now().Drain(t.Context(), &hapb.DrainRequest{Node: "b"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		second, _ := l.served(sharedResource, time.Second)
		l.allOn(second)
		l.boxes[second].end()
		time.Sleep(leader.NodeLease)
		l.allOn(map[string]string{"a": "c", "c": "a"}[second])
	})
}
