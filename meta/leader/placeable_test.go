package leader_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

func TestAVolumeIsPlaceableExactlyIfItCanAllocate(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		ask := func(path string, own *metapb.Attributes) (string, error) {
			r, err := c.Leader().Space(context.Background(), &metapb.SpaceRequest{Placement: &metapb.PlacementQuery{Path: path, Attributes: own}})
			return r.GetPlacement().GetObstacle(), err
		}
		want := func(path string, own *metapb.Attributes, text string) {
			t.Helper()
			if got, err := ask(path, own); err != nil || !strings.Contains(got, text) || (got == "") != (text == "") {
				t.Errorf("%s %v: got %q and %v, want %q", path, own, got, err, text)
			}
		}
		want("/not/yet", nil, "")
		want("/new", &metapb.Attributes{Tier: 4}, "")
		want("/new", &metapb.Attributes{ReplicasNorm: 4, ReplicasMin: 4}, "needs 4 replicas, but only 3 hosts are available")
		want("/new", &metapb.Attributes{FailureDomain: "rack"}, "needs 2 replicas, but only 1 rack is available")

		for i, text := range []string{"", "is full: new data needs 2 replicas, but only 1 host", "is full; add chunk servers, or delete"} {
			s[i].SetFree(0)
			time.Sleep(3 * time.Second)
			path := c.Create("/v"+string(rune('a'+i)), 3, 2).Path
			want(path, nil, text)
			if _, err := c.Client('a', 1).Open(path).TryAllocate(1); (err == nil) != (text == "") {
				t.Errorf("allocation with %d full servers: %v", i+1, err)
			}
		}

		c.Lead()
		_, err := ask("/new", nil)
		wantCode(t, err, codes.Unavailable)
	})
}
