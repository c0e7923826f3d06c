package registry

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/targetpb"
	"pstorage/target/forward/forwardpb"
	"pstorage/target/scsi"
)

const spanningName = "iqn.test:span"

// fakeRelay reaches only the address "up".
type fakeRelay struct{}

func (fakeRelay) Address() string { return "here" }

func (fakeRelay) Send(_ context.Context, address string, _ *forwardpb.Relayed) (*forwardpb.RelayReply, error) {
	if address != "up" {
		return nil, errors.New("no route")
	}
	return &forwardpb.RelayReply{}, nil
}

func ownedBy(host, relay string) *targetpb.Target {
	return &targetpb.Target{Name: spanningName, Enabled: true, HostId: host, RelayAddress: relay, Luns: []*targetpb.Lun{{Number: 1, Path: "/v"}},
		Portals: []*targetpb.Portal{{Address: "10.0.1.1", Group: 1, HostId: "me"}, {Address: "10.0.2.1", Group: 2, HostId: "other"}}}
}

func onStandby(t *testing.T, f func(s *scene, lapsed *atomic.Bool)) {
	synctest.Test(t, func(t *testing.T) {
		s, lapsed := &scene{t: t, book: newBook(ownedBy("other", "up")), desk: newDesk()}, new(atomic.Bool)
		s.Agent = New(Config{Registry: s.book, HostID: "me", Listen: s.desk.listen, Release: s.desk.release, Open: s.desk.open, Relay: fakeRelay{},
			Leased: func() bool { return !lapsed.Load() }})
		s.SetJoined(true)
		s.Start(s.desk)
		defer s.Stop()
		s.reports(scsi.Standby, scsi.ActiveOptimized)
		f(s, lapsed)
	})
}

// reports checks the states of the paths through this host and the other one.
func (s *scene) reports(own, other scsi.AccessState) {
	s.t.Helper()
	settle(time.Second)
	info, err := s.Lookup(s.t.Context(), spanningName)
	if err != nil || info.Groups[0].State != own || info.Groups[1].State != other || info.Standby != (own != scsi.ActiveOptimized) {
		s.t.Fatalf("%+v, %v; want the states %v and %v", info, err, own, other)
	}
}

func TestAHostIsActiveOnlyWhileItOwnsAndServesTheTarget(t *testing.T) {
	onStandby(t, func(s *scene, _ *atomic.Bool) {
		s.book.set(ownedBy("me", "here"))
		s.reports(scsi.Transitioning, scsi.Standby)
		err := s.Serve(s.t.Context(), spanningName)
		s.reports(scsi.ActiveOptimized, scsi.Standby)
		err = errors.Join(err, s.Quiesce(s.t.Context(), spanningName))
		s.reports(scsi.Transitioning, scsi.Standby)
		s.Resume(spanningName)
		s.reports(scsi.ActiveOptimized, scsi.Standby)
		err = errors.Join(err, s.End(s.t.Context(), spanningName, nil))
		s.book.set(ownedBy("other", "up"))
		s.reports(scsi.Standby, scsi.ActiveOptimized)
		if err != nil || len(s.desk.cut) > 0 || len(s.desk.released) != 1 || !slices.Equal(s.desk.addresses(), []string{"10.0.1.1:3260"}) {
			s.t.Errorf("%v; cut %q, released %q, listening at %q", err, s.desk.cut, s.desk.released, s.desk.addresses())
		}
	})
}

func TestAHostThatLostItsLeaseReportsNoStatesUntilItKnowsTheOwner(t *testing.T) {
	onStandby(t, func(s *scene, lapsed *atomic.Bool) {
		s.book.fail(errors.New("unreachable"))
		for _, is := range []bool{true, false} {
			lapsed.Store(is)
			settle(10 * time.Second)
			if _, err := s.Lookup(s.t.Context(), spanningName); !errors.Is(err, ErrElsewhere) {
				s.t.Errorf("lapsed %v: %v", is, err)
			}
		}
		s.book.fail(nil)
		settle(10 * time.Second)
		if s.reports(scsi.Standby, scsi.ActiveOptimized); len(s.desk.cut) == 0 {
			s.t.Error("its sessions have continued")
		}
	})
}

func TestAStandbyHostReportsAnOwnerThatItCannotReach(t *testing.T) {
	onStandby(t, func(s *scene, _ *atomic.Bool) {
		for _, address := range []string{"down", "up", ""} { // a new leader knows none at first
			works := address != "down"
			s.book.set(ownedBy("other", address))
			settle(3 * time.Second)
			if got := s.served(spanningName); got.Running != works || (got.Failure == "") != works || s.book.last().RelayAddress != "here" {
				s.t.Errorf("owner %s: %v", address, s.book.last())
			}
		}
	})
}

func TestAnOwnerThatLeavesHighAvailabilityKeepsItsVolumesOpen(t *testing.T) {
	onStandby(t, func(s *scene, _ *atomic.Bool) {
		s.book.set(ownedBy("me", "here"))
		err := s.Serve(s.t.Context(), spanningName)
		s.SetJoined(false)
		err = errors.Join(err, s.End(s.t.Context(), spanningName, nil))
		if s.reports(scsi.ActiveOptimized, scsi.Standby); err != nil || len(s.desk.released) > 0 {
			s.t.Errorf("%v; released %q", err, s.desk.released)
		}
	})
}
