package targets

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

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
