package leader_test

import (
	"strings"
	"testing"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

func TestReplicasThatMustStayOnTheirHostNeedSpaceThere(t *testing.T) {
	watch(t, func(w *watched) {
		w.Config("mds.wd.rebalance", "0")
		leaving, sibling := w.servers[0], w.servers[1]
		sibling.SetFree(uint64(sibling.Held()) * metatest.ReplicaBytes)
		for replicas, refused := range map[uint32]bool{3: false, 4: true} { // there are four hosts
			_, err := w.Leader().SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/f",
				Attributes: &metapb.Attributes{ReplicasNorm: replicas, ReplicasMin: 2, FailureDomain: "host"}})
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(3 * time.Second)
			reply, err := w.Leader().RemoveServers(t.Context(), &metapb.RemoveServersRequest{Ids: []uint32{leaving.ID}})
			if err != nil || strings.Contains(reply.Shortage, "must be moved") != refused {
				t.Errorf("%d replicas: %v, %v", replicas, reply, err)
			}
		}
	})
}
