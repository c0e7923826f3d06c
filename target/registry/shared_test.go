package registry

import (
	"errors"
	"slices"
	"testing"
	"time"

	"pstorage/target/iscsi"
)

const sharedIP = "192.0.2.1"

func TestTargetsOfAnAdmittedAddressFollowTheRegistry(t *testing.T) {
	first, second := newTarget(one, sharedIP), newTarget(two, sharedIP)
	within(t, newBook(first), func(t *testing.T, s *scene) {
		s.SetJoined(true)
		if err := s.Serve(t.Context(), one); err != nil {
			t.Fatal(err)
		}
		s.Widen(one, sharedIP)
		if err := s.Serve(t.Context(), sharedIP); err != nil {
			t.Fatal(err)
		}
		s.book.set(first, second)
		if settle(time.Second); !slices.Equal(s.visibleInfo(), []string{one, two}) {
			t.Errorf("shown %q", s.visibleInfo())
		}
		s.book.set(first, stopped(second))
		if settle(time.Second); !slices.Equal(s.desk.drained, []string{two}) || len(s.desk.cut) > 0 || len(s.desk.addresses()) != 1 {
			t.Errorf("drained %q, cut %q, listening on %q", s.desk.drained, s.desk.cut, s.desk.addresses())
		}
		s.Suspend(sharedIP)
		s.book.set(first, second)
		if settle(time.Second); !errors.Is(s.login(two), ErrElsewhere) {
			t.Errorf("a target that starts without the node's lease: %v", s.login(two))
		}
		if err := s.End(t.Context(), sharedIP, nil); err != nil {
			t.Fatal(err)
		}
		if settle(time.Second); len(s.book.last().Served) > 0 || len(s.desk.addresses()) > 0 {
			t.Errorf("after the end: %v, listening on %q", s.book.last().Served, s.desk.addresses())
		}
	})
}

func TestARevisionIsEnforcedWhenRemovedInitiatorsAreGone(t *testing.T) {
	within(t, newBook(newTarget(one, sharedIP)), func(t *testing.T, s *scene) {
		settle(time.Second)
		s.desk.do(func() { s.desk.sessions[one] = []iscsi.SessionInfo{{Initiator: "iqn.removed"}} })
		next := newTarget(one, sharedIP)
		next.Revision, next.Initiators = 2, []string{"iqn.other"}
		s.book.set(next)
		if settle(time.Second); s.book.last().Enforced[one] == 2 {
			t.Error("enforced while the initiator has a session")
		}
		s.desk.do(func() { delete(s.desk.sessions, one) })
		s.Watch(one)
		if settle(time.Second); s.book.last().Enforced[one] != 2 {
			t.Errorf("enforced: %v", s.book.last().Enforced)
		}
	})
}
