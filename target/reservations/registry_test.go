package reservations

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/services/targets"
	"pstorage/meta/targetpb"
	"pstorage/target/scsi"
)

// direct calls the current leader, without a network.
type direct struct {
	targetpb.TargetsClient
	c *metatest.Cluster
}

func (d *direct) service() *targets.Service {
	return targets.New(d.c.Leader(), slog.New(slog.DiscardHandler))
}

func (d *direct) LoadReservations(ctx context.Context, in *targetpb.LoadReservationsRequest, _ ...grpc.CallOption) (*targetpb.Reservations, error) {
	return d.service().LoadReservations(ctx, in)
}

func (d *direct) SaveReservations(ctx context.Context, in *targetpb.SaveReservationsRequest, _ ...grpc.CallOption) (*targetpb.Reservations, error) {
	return d.service().SaveReservations(ctx, in)
}

// held is a volume that is open.
type held metatest.Volume

func (h *held) Lease(volume [16]byte) (Lease, bool) {
	return Lease{File: h.File, Epoch: h.Epoch, Client: [16]byte(h.ID.Id)}, volume == volumeID
}

// With the real comparison by the metadata servers: reservations survive a change of leader and of
// the front end, and a front end that was suspended changes nothing.
func TestReservationsSurviveLeadersAndFrontEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := metatest.New(t)
		c.Lead()
		defer c.Close()
		c.Create("/v", 1, 1)
		old := New(&direct{c: c}, (*held)(c.Client('a', 1).Open("/v")))
		load(t, old, scsi.ReservationState{})
		save(t, old, 1)
		c.Lead()
		save(t, old, 2)
		time.Sleep(time.Minute) // it does not renew its lease
		next := New(&direct{c: c}, (*held)(c.Client('b', 1).Open("/v")))
		load(t, next, state(2))
		if err := old.Save(volumeID, state(3)); err == nil {
			t.Error("a front end that has slept through its lease has changed reservations")
		}
		save(t, next, 4)
		// The same front end, started again, has another epoch.
		again := New(&direct{c: c}, (*held)(c.Client('b', 2).Open("/v")))
		load(t, again, state(4))
		if err := next.Save(volumeID, state(5)); err == nil {
			t.Error("the process before has changed reservations")
		}
		save(t, again, 6)
		// The SANITIZE operation is saved beside them.
		s := sanitized()
		if err := again.Save(volumeID, s); err != nil {
			t.Fatal(err)
		}
		c.Lead()
		load(t, New(&direct{c: c}, (*held)(c.Client('b', 3).Open("/v"))), s)
	})
}

// A volume that is switched to a snapshot keeps its reservations. SANITIZE was about the former
// contents, and would erase the snapshot's.
func TestWhatAVolumeIsSwitchedToIsNotSanitized(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := metatest.New(t)
		c.Lead()
		defer c.Close()
		file, id := c.Create("/v", 1, 1).Id, []byte("a snapshot's id.")
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: &fsmpb.TakeSnapshots{Files: []*fsmpb.TakeSnapshot{
			{File: file, Idle: true, Snapshot: &fsmpb.Snapshot{Id: id, Layer: fsm.FirstLayer}}}}}})
		v := c.Client('a', 1).Open("/v")
		v.Reconcile()
		s := New(&direct{c: c}, (*held)(v))
		load(t, s, scsi.ReservationState{})
		if err := s.Save(volumeID, sanitized()); err != nil {
			t.Fatal(err)
		}
		load(t, s, sanitized())
		if _, err := c.Leader().CloseFile(t.Context(), &metapb.CloseFileRequest{Client: v.ID, File: v.File, Epoch: v.Epoch, Clean: true}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Leader().SwitchSnapshot(t.Context(), &metapb.SwitchSnapshotRequest{Id: id}); err != nil {
			t.Fatal(err)
		}
		load(t, New(&direct{c: c}, (*held)(c.Client('a', 1).Open("/v"))), sample())
	})
}

// A save without an answer may still be on its way to the disks when the store asks whether it was
// committed.
func TestASaveThatIsCommittedLateHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := metatest.New(t)
		c.Lead()
		defer c.Close()
		c.Create("/v", 1, 1)
		s := New(&direct{c: c}, (*held)(c.Client('a', 1).Open("/v")))
		load(t, s, scsi.ReservationState{})
		c.Lose = func(*fsmpb.Command) bool { return true }
		if err := s.Save(volumeID, state(1)); err == nil {
			t.Fatal("a save that nobody answered has worked")
		}
		c.Lose = nil
		c.Before = func(*fsmpb.Command) { // the command that was proposed first is applied first
			if err := c.Leader().Barrier(t.Context()); err != nil {
				t.Error(err)
			}
		}
		save(t, s, 2)
		load(t, s, state(2))
	})
}
