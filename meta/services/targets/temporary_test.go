package targets

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

// termClock is a request clock. Unlike a server's, it is not stored with each request.
type termClock struct {
	leader Leader
	zero   time.Time
}

func (c termClock) Now() time.Duration { return time.Since(c.zero) }

func (c termClock) Store(ctx context.Context) {
	request := &fsmpb.Request{Key: []byte(time.Now().Format("15:04:05.000000.")), Time: int64(c.Now())}
	_, _ = c.leader.Propose(ctx, &fsmpb.Command{Request: request, Command: &fsmpb.Command_Reply{Reply: &fsmpb.Reply{}}})
}

// leadWithClock begins a term whose clock continues from the stored one.
func (r *registry) leadWithClock() {
	r.lead()
	clock := termClock{leader: r.leader}
	_ = r.leader.View(func(v *fsm.View) error { clock.zero = time.Now().Add(-v.RequestLog().Newest - 1); return nil })
	ctx, cancel := context.WithCancel(background)
	go func() { <-clock.leader.Done(); cancel() }()
	r.Start(ctx, clock)
}

// servingLun runs a test with a started target t, which has LUN 1.
func servingLun(t *testing.T, f func(*registry, *nodeProcess)) {
	bubble(t, func(r *registry) {
		r.leadWithClock()
		n := r.currentNode('a')
		r.start(r.create("t", "10.0.0.1", n.host).Name)
		n.follow()
		f(r, n)
	})
}

func (r *registry) setOffline(offline, temporary bool) {
	r.t.Helper()
	ok[*targetpb.Target](r)(r.SetLun(background, &targetpb.SetLunRequest{Name: "t", Number: 1, Offline: &offline, Temporary: temporary}))
}

func (r *registry) firstLun() *targetpb.Lun {
	_, t := r.status("t")
	return t.Luns[0]
}

func (r *registry) isOnline() bool { l := r.firstLun(); return !l.Offline && !l.Temporary }

// snapshotLun returns a function that rolls LUN 1 back to its present state.
func (r *registry) snapshotLun() (rollBack func() error) {
	l, c, id := r.firstLun(), r.cluster.Client('b', 1), []byte("0123456789abcdef")
	v := c.Open(l.Path)
	v.Reconcile()
	take := &fsmpb.TakeSnapshot{File: l.File, Epoch: v.Epoch, Client: c.ID.Id, Snapshot: &fsmpb.Snapshot{Id: id, Name: "s", Layer: 1}}
	r.cluster.Do(&fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: &fsmpb.TakeSnapshots{Files: []*fsmpb.TakeSnapshot{take}}}})
	ok[*metapb.CloseFileReply](r)(r.cluster.Leader().CloseFile(background, &metapb.CloseFileRequest{Client: c.ID, File: l.File, Epoch: v.Epoch, Clean: true}))
	return func() error {
		_, err := r.cluster.Leader().SwitchSnapshot(background, &metapb.SwitchSnapshotRequest{Id: id, File: l.File})
		return err
	}
}

func TestATemporarilyOfflineLunReturnsWithOneVersionOfItsData(t *testing.T) {
	for _, rolledBack := range []bool{false, true} {
		servingLun(t, func(r *registry, n *nodeProcess) {
			rollBack, before := r.snapshotLun(), r.firstLun().File
			r.setOffline(true, true)
			if n.follow(); !n.got[0].Luns[0].Offline {
				t.Error("the node still serves the LUN")
			}
			r.cluster.Never(offlineTimeout-expiryInterval, "the LUN is online", r.isOnline)
			if rolledBack {
				r.want(codes.OK, rollBack())
			}
			r.cluster.Within(3*expiryInterval, "the LUN is online", r.isOnline)
			if !rolledBack {
				r.want(codes.FailedPrecondition, rollBack())
			}
			n.follow()
			if l := n.got[0].Luns[0]; l.Offline || (l.File != before) != rolledBack {
				t.Errorf("rolled back: %v; the node serves %v", rolledBack, l)
			}
		})
	}
}

func TestChangesOfLeaderDoNotKeepALunOffline(t *testing.T) {
	servingLun(t, func(r *registry, _ *nodeProcess) {
		r.setOffline(true, true)
		for range 5 {
			r.cluster.Never(offlineTimeout/6, "the LUN is online", r.isOnline)
			r.leadWithClock()
		}
		r.cluster.Within(offlineTimeout/6+5*(clockInterval+expiryInterval), "the LUN is online", r.isOnline)
	})
}

func TestADeadlineOfAClockThatWasNotStoredExpires(t *testing.T) {
	servingLun(t, func(r *registry, _ *nodeProcess) {
		r.cluster.Never(offlineTimeout, "the LUN is offline", func() bool { return !r.isOnline() })
		r.setOffline(true, true)
		r.leadWithClock()
		r.cluster.Within(offlineTimeout, "the LUN is online", r.isOnline)
	})
}

func TestALunThatAnAdministratorTookOfflineStaysOffline(t *testing.T) {
	for name, steps := range map[string]func(*registry){
		"before": func(r *registry) { r.setOffline(true, false); r.setOffline(true, true) },
		"during": func(r *registry) { r.setOffline(true, true); r.setOffline(true, false) },
		"after":  func(r *registry) { r.setOffline(true, true); r.setOffline(false, true); r.setOffline(true, false) },
		"at the deadline": func(r *registry) {
			var raced atomic.Bool
			r.cluster.Before = func(c *fsmpb.Command) {
				if l := c.GetSetLun().GetLun(); l != nil && !l.Offline && !raced.Swap(true) {
					r.setOffline(true, false)
				}
			}
			r.setOffline(true, true)
			r.cluster.Within(2*offlineTimeout, "the deadline has passed", raced.Load)
		},
	} {
		t.Run(name, func(t *testing.T) {
			servingLun(t, func(r *registry, _ *nodeProcess) {
				steps(r)
				r.cluster.Never(2*offlineTimeout, "the leader has brought the LUN online", r.isOnline)
				if r.setOffline(false, true); r.isOnline() {
					t.Error("the end of a rollback has brought the LUN online")
				}
			})
		})
	}
}

func TestOtherChangesOfALunKeepItsDeadline(t *testing.T) {
	servingLun(t, func(r *registry, _ *nodeProcess) {
		r.setOffline(true, true)
		ok[*targetpb.Target](r)(r.SetLun(background, &targetpb.SetLunRequest{Name: "t", Number: 1, Mask: &targetpb.LunMask{}}))
		r.cluster.Within(offlineTimeout+2*expiryInterval, "the LUN is online", r.isOnline)
		if r.firstLun().Mask == nil {
			t.Error("the LUN has lost its mask")
		}
	})
}
