package leader_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/monitoring/events"
)

func TestALossThatCouldNotBeRebuiltIsAWarning(t *testing.T) {
	effort.Slow(t)
	watch(t, func(w *watched) {
		_, err := w.Leader().SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/",
			Attributes: &metapb.Attributes{ReplicasNorm: 3, ReplicasMin: 2, FailureDomain: "host"}})
		if err != nil {
			t.Fatal(err)
		}
		w.Config("mds.wd.rebalance", "0")
		leave := func(free uint64) {
			for _, s := range w.servers {
				s.SetFree(uint64(s.Held())*metatest.ReplicaBytes + free)
			}
		}
		after := func(d time.Duration, want string) {
			t.Helper()
			time.Sleep(d)
			got := slices.DeleteFunc(w.news(events.Info), func(e string) bool { return !strings.HasPrefix(e, "rebuild-no-space") })
			if len(got) != min(len(want), 1) || !strings.Contains(strings.Join(got, ""), want) {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
		leave(32 << 20)
		after(9*time.Minute, "")
		after(2*time.Minute, "the other hosts would have too little free space")
		s, err := w.Leader().Status(t.Context(), &metapb.StatusRequest{})
		if r := s.GetRebuildSpace(); err != nil || r.GetShortfall() == 0 || !strings.HasPrefix(r.GetName(), "host") {
			t.Errorf("%v, %v", r, err)
		}
		w.handOver()
		after(time.Minute, "")
		w.stop(w.servers[0])
		after(time.Minute, "")
		w.start(w.servers[0])
		leave(1 << 30)
		after(10*time.Second, "no longer prevents a rebuild")
	})
}
