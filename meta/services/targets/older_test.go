package targets

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

func TestAnOlderNodeIsRefusedWhatItCannotDo(t *testing.T) {
	bubble(t, func(r *registry) {
		n := r.running(false)
		r.cluster.Create("/v", 1, 1)
		r.setInitiators(&targetpb.SetTargetRequest{AddInitiators: []string{"iqn.three"}})
		_, removed := r.SetTarget(background, &targetpb.SetTargetRequest{Name: "t", RemoveInitiators: []string{"iqn.one"}})
		_, added := r.AddLun(background, &targetpb.AddLunRequest{Name: "t", Number: 2, Volume: "/v"})
		_, shared := r.CreateTarget(background, &targetpb.CreateTargetRequest{Name: "u", Host: n.host, Portals: []*targetpb.Portal{{Address: "10.0.0.1"}}})
		for _, err := range []error{removed, added, shared} {
			if r.want(codes.FailedPrecondition, err); err != nil && !strings.Contains(err.Error(), "targetd on host node-a.example is too old") {
				t.Error(err)
			}
		}
	})
}

func TestADowngradedNodeIsNotGivenAKeptLun(t *testing.T) {
	bubble(t, func(r *registry) {
		n := r.running(true)
		r.cluster.Create("/v", 1, 1)
		for range 2 {
			ok[*targetpb.Target](r)(r.AddLun(background, &targetpb.AddLunRequest{Name: "t", Number: 2, Volume: "/v"}))
		}
		n.anyVolume = false
		n.follow()
		if status, x := r.status("t"); len(n.got) > 0 || status != targetpb.Target_FAILED || !strings.Contains(x.Failure, "too old") {
			t.Errorf("assigned %v; %v: %s", n.got, status, x.Failure)
		}
	})
}

func TestAVolumeInUseDoesNotBecomeALun(t *testing.T) {
	bubble(t, func(r *registry) {
		n := r.running(true)
		r.cluster.Create("/v", 1, 1)
		n.client.Open("/v")
		_, err := r.AddLun(background, &targetpb.AddLunRequest{Name: "t", Number: 2, Volume: "/v"})
		r.want(codes.FailedPrecondition, err)
	})
}

func TestAnOlderNodeNeverChangesAWWID(t *testing.T) {
	bubble(t, func(r *registry) {
		n := r.currentNode('a')
		r.create("t", "10.0.0.1", n.host)
		r.create("unregistered", "10.0.0.2", "")
		r.cluster.Create("/Né_w", 1, 1)
		r.node('b').sync() // it has no identity
		r.start("t")
		ok[*targetpb.Target](r)(r.CreateTarget(background, &targetpb.CreateTargetRequest{Name: "b", Host: "node-b",
			Portals: []*targetpb.Portal{{Address: "10.0.0.4"}}}))
		_, err := r.AddLun(background, &targetpb.AddLunRequest{Name: "b", Size: 512})
		r.want(codes.FailedPrecondition, err)
		n.features = targetpb.AnyVolume
		n.follow()
		if r.is("t", targetpb.Target_FAILED); len(n.got) > 0 || !r.hasCondition("target-down") {
			t.Errorf("assigned %v", n.got)
		}
		_, err = r.RegisterTarget(background, &targetpb.RegisterTargetRequest{Name: "unregistered", Host: n.host})
		r.want(codes.FailedPrecondition, err)
		r.create("old", "10.0.0.3", n.host)
		_, err = r.AddLun(background, &targetpb.AddLunRequest{Name: "old", Number: 2, Volume: "/Né_w"})
		r.want(codes.FailedPrecondition, err)
		if n.follow(); len(n.got) != 1 {
			t.Errorf("assigned %v", n.got)
		}
		for current, want := range map[bool]codes.Code{false: codes.FailedPrecondition, true: codes.NotFound} {
			_, err = r.ListTargets(background, &targetpb.ListTargetsRequest{Name: "ne9-w", KnowsMasks: current})
			r.want(want, err)
		}
	})
}

func TestALunFromTheTrashDoesNotStopItsTargetOnAnOlderNode(t *testing.T) {
	bubble(t, func(r *registry) {
		n := r.currentNode('a')
		r.create("t", "10.0.0.1", n.host)
		r.cluster.Do(&fsmpb.Command{Command: &fsmpb.Command_SetAttributes{SetAttributes: &fsmpb.SetAttributes{
			Path: "/iscsi", Attributes: &fsmpb.Attributes{Trash: 3600}}}})
		ok[*targetpb.Target](r)(r.RemoveLun(background, &targetpb.RemoveLunRequest{Name: "t", Number: 1}))
		for i, features := range []targetpb.Features{targetpb.AnyVolume, targetpb.SAN} {
			n.features = features
			n.sync()
			_, err := r.cluster.Leader().RestoreTrash(background, &metapb.RestoreTrashRequest{Id: 1})
			r.want([]codes.Code{codes.InvalidArgument, codes.OK}[i], err)
		}
	})
}

func TestAMoveToAnOlderNodeIsRefusedBeforeTheTargetStops(t *testing.T) {
	bubble(t, func(r *registry) {
		a, b, c := r.currentNode('a'), r.currentNode('b'), r.currentNode('c')
		r.create("t", "10.0.0.1", a.host)
		b.features = targetpb.AnyVolume
		b.sync()
		for host, want := range map[string]codes.Code{b.host: codes.FailedPrecondition, c.host: codes.OK, "": codes.OK} {
			r.start("t")
			_, err := r.StopTarget(background, &targetpb.StopTargetRequest{Name: "t", Host: host, Force: true})
			r.want(want, err)
			if _, x := r.status("t"); x.Enabled != (err != nil) {
				t.Errorf("after a stop from %q: %v", host, x)
			}
		}
	})
}

func TestARecordWithoutFeaturesRulesOutOnlyTheNewOnes(t *testing.T) {
	if h := new(fsmpb.Host); serveKept.wasMissingOn(h) || !keepWWID.wasMissingOn(h) {
		t.Error("the record is not taken for that of version 0.4")
	}
}

func TestAHostWithADuplicateNameCanForceAStop(t *testing.T) {
	bubble(t, func(r *registry) {
		a := r.currentNode('a')
		r.create("t", "10.0.0.1", a.host)
		r.start("t")
		_, err := r.StopTarget(background, &targetpb.StopTargetRequest{Name: "t", Host: a.host, HostId: "other", Force: true})
		r.want(codes.OK, err)
	})
}

func TestAfterAnElectionOnlyAMoveToAnOlderNodeWaits(t *testing.T) {
	bubble(t, func(r *registry) {
		a, b, c := r.currentNode('a'), r.currentNode('b'), r.currentNode('c')
		r.create("t", "10.0.0.1", a.host)
		r.start("t")
		b.features = targetpb.AnyVolume
		b.sync()
		r.lead()
		for _, n := range []*nodeProcess{b, c} {
			if _, err := r.StopTarget(background, &targetpb.StopTargetRequest{Name: "t", Host: n.host, Force: true}); (err == nil) != (n == c) {
				t.Errorf("a stop from %s: %v", n.host, err)
			}
		}
	})
}

func TestAMoveToAnOlderNodeThatIsDownIsRefused(t *testing.T) {
	bubble(t, func(r *registry) {
		a, b := r.currentNode('a'), r.currentNode('b')
		r.create("t", "10.0.0.1", a.host)
		r.start("t")
		b.features = targetpb.AnyVolume
		b.sync()
		r.lead()
		time.Sleep(2 * silentAfter)
		_, err := r.StopTarget(background, &targetpb.StopTargetRequest{Name: "t", Host: b.host, Force: true})
		r.want(codes.FailedPrecondition, err)
	})
}

func TestALunGetsNoGroupsWhileAnOlderNodeRunsAnywhere(t *testing.T) {
	bubble(t, func(r *registry) {
		a, b := r.currentNode('a'), r.currentNode('b')
		r.create("masked", "10.0.0.1", a.host)
		r.create("open", "10.0.0.2", a.host)
		hide := func(name string) error {
			_, err := r.SetLun(background, &targetpb.SetLunRequest{Name: name, Number: 1, Mask: &targetpb.LunMask{}})
			return err
		}
		r.want(codes.OK, hide("masked"))
		b.features = targetpb.AnyVolume
		b.sync()
		r.want(codes.OK, hide("masked"))
		r.want(codes.FailedPrecondition, hide("open"))
		_, err := r.AddLun(background, &targetpb.AddLunRequest{Name: "open", Number: 2, Size: 512, Mask: &targetpb.LunMask{}})
		r.want(codes.FailedPrecondition, err)
		time.Sleep(time.Hour)
		r.want(codes.OK, hide("open"))
	})
}
