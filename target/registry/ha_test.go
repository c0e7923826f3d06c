package registry

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/target/iscsi"
)

// login returns what an initiator's login finds.
func (s *scene) login(name string) error {
	_, err := s.Lookup(s.t.Context(), name)
	return err
}

func TestANodeThatJoinedServesWhatItIsToldTo(t *testing.T) {
	first, second := newTarget(one, "192.0.2.1"), newTarget(two, "192.0.2.2")
	within(t, newBook(first), func(t *testing.T, s *scene) {
		settle(time.Second)
		s.SetJoined(true)
		s.book.set(first, second)
		settle(time.Second)
		if got := s.visibleInfo(); !slices.Equal(got, []string{one}) {
			t.Errorf("shown %q; want what was served before the node joined", got)
		}
		if err := s.login(two); !errors.Is(err, ErrElsewhere) {
			t.Errorf("a target that is not ordered yet: %v", err)
		}
		if err := s.Serve(t.Context(), two); err != nil {
			t.Fatal(err)
		}
		if got := s.desk.addresses(); !slices.Equal(got, []string{"192.0.2.1:3260", "192.0.2.2:3260"}) ||
			!slices.Equal(s.desk.opened, []string{"iscsi/" + two + "/1"}) {
			t.Errorf("listening on %q, opened %q", got, s.desk.opened)
		}
		s.SetJoined(false)
		settle(time.Second)
		if got := s.visibleInfo(); len(got) != 2 {
			t.Errorf("shown %q after the node has left", got)
		}
	})
}

func TestATargetIsServedOnceItIsRegisteredHere(t *testing.T) {
	within(t, newBook(), func(t *testing.T, s *scene) {
		s.SetJoined(true)
		done := make(chan error, 1)
		go func() { done <- s.Serve(t.Context(), one) }()
		settle(time.Minute)
		s.book.set(newTarget(one, "192.0.2.1"))
		if err := <-done; err != nil {
			t.Error(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := s.Serve(ctx, two); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a target that is not registered here: %v", err)
		}
	})
}

// TestATargetIsHandedOverQuietly: its initiators are told nothing, and while it ends nobody logs
// in.
func TestATargetIsHandedOverQuietly(t *testing.T) {
	within(t, newBook(newTarget(one, "192.0.2.1")), func(t *testing.T, s *scene) {
		s.SetJoined(true)
		if err := s.Serve(t.Context(), one); err != nil {
			t.Fatal(err)
		}
		if err := s.Quiesce(t.Context(), one); err != nil {
			t.Fatal(err)
		}
		if err := s.login(one); !errors.Is(err, ErrElsewhere) || len(s.desk.released) > 0 {
			t.Errorf("login: %v; released %q", err, s.desk.released)
		}
		s.Resume(one) // it stays
		if err := s.login(one); err != nil {
			t.Errorf("login to a target that stays: %v", err)
		}
		if err := errors.Join(s.Quiesce(t.Context(), one), s.End(t.Context(), one, nil)); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(s.desk.left, []string{one, one, one}) || !slices.Equal(s.desk.released, []string{"iscsi/" + one + "/1"}) {
			t.Errorf("left %q, released %q", s.desk.left, s.desk.released)
		}
		if err := errors.Join(s.End(t.Context(), one, nil), s.Quiesce(t.Context(), one)); err != nil {
			t.Errorf("ended twice: %v", err)
		}
		settle(time.Minute)
		if got := s.visibleInfo(); len(got) > 0 {
			t.Errorf("shown %q though it is still registered here", got)
		}
	})
}

func TestNothingIsAnsweredAfterTheLeaseHasEnded(t *testing.T) {
	within(t, newBook(newTarget(one, "192.0.2.1")), func(t *testing.T, s *scene) {
		s.SetJoined(true)
		if err := s.Serve(t.Context(), one); err != nil {
			t.Fatal(err)
		}
		s.desk.do(func() { s.desk.sessions[one] = []iscsi.SessionInfo{{Initiator: "iqn.x:host"}} })
		s.Suspend(one)
		synctest.Wait()
		if err := s.login(one); !errors.Is(err, ErrElsewhere) || len(s.desk.sessions) > 0 {
			t.Errorf("login: %v; sessions %v", err, s.desk.sessions)
		}
		if err := s.Serve(t.Context(), one); err != nil || s.login(one) != nil {
			t.Errorf("served again: %v", err)
		}
		if err := s.login(two); !errors.Is(err, block.ErrNotFound) {
			t.Errorf("another target: %v", err)
		}
	})
}

// TestAnOrderIsFollowedAtOnce: also right after there was something to report, which may wait.
func TestAnOrderIsFollowedAtOnce(t *testing.T) {
	within(t, newBook(newTarget(one, "192.0.2.1")), func(t *testing.T, s *scene) {
		s.SetJoined(true)
		settle(time.Second)
		for _, order := range []func(context.Context) error{
			func(ctx context.Context) error { return s.End(ctx, one, nil) },
			func(ctx context.Context) error { return s.Serve(ctx, one) },
		} {
			s.Watch(one)
			synctest.Wait()
			began := time.Now()
			if err := order(t.Context()); err != nil || time.Since(began) > 0 {
				t.Errorf("%v, after %v", err, time.Since(began))
			}
		}
	})
}
