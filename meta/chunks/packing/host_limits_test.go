package packing

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"pstorage/meta/packpb"
)

func TestAHostRunsALimitedNumberOfOrders(t *testing.T) {
	for _, n := range []int{10, 100} {
		synctest.Test(t, func(t *testing.T) {
			limits := newHostLimits()
			check := func(host string, o *packpb.Order, want int) {
				var admitted atomic.Int32
				for range n {
					go func() {
						if _, err := limits.admit(t.Context(), host, o); err == nil {
							admitted.Add(1)
						}
					}()
				}
				if synctest.Wait(); int(admitted.Load()) != want {
					t.Errorf("%s runs %d of %d orders %v", host, admitted.Load(), n, o)
				}
			}
			for _, host := range []string{"a", "b"} {
				check(host, &packpb.Order{Order: &packpb.Order_Write{Write: &packpb.Write{}}}, conversionsPerHost)
				check(host, &packpb.Order{Order: &packpb.Order_Unpack{Unpack: &packpb.Unpack{}}}, 0)
				check(host, &packpb.Order{Order: &packpb.Order_Rebuild{Rebuild: &packpb.Rebuild{}}}, rebuildsPerHost)
				check(host, &packpb.Order{Order: &packpb.Order_Rebuild{Rebuild: &packpb.Rebuild{Urgent: true}}}, n)
				check(host, &packpb.Order{Order: &packpb.Order_Restore{Restore: &packpb.Restore{}}}, n)
			}
		})
	}
}
