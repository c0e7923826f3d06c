package leader_test

import (
	"testing"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

func TestTheOfflineTimerOutlastsALeader(t *testing.T) {
	play(t, 1, func(t *testing.T, c *metatest.Cluster, servers []*metatest.Server) {
		s := servers[0]
		want := func(after time.Duration, state metapb.Server_State, when string) {
			t.Helper()
			time.Sleep(after)
			if got := c.Leader().Sessions().StateOf(s.ID, time.Minute); got != state {
				t.Errorf("%s: %v, want %v", when, got, state)
			}
		}
		s.Stop()
		for range 2 {
			want(25*time.Second, metapb.Server_INACTIVE, "before the timeout")
			c.Lead()
		}
		want(35*time.Second, metapb.Server_OFFLINE, "under the third leader")
		c.Lead()
		want(3*time.Second, metapb.Server_INACTIVE, "while it may still attach")
		want(3*time.Second, metapb.Server_OFFLINE, "afterward")

		s.Start()
		want(3*time.Second, metapb.Server_ACTIVE, "after its return")
		s.Stop()
		c.Lead()
		want(50*time.Second, metapb.Server_INACTIVE, "in its next outage")

		c.Leader().Sessions().SetMaintenance([]uint32{s.ID})
		want(30*time.Second, metapb.Server_INACTIVE, "in maintenance")
		c.Leader().Sessions().SetMaintenance(nil)
		want(15*time.Second, metapb.Server_INACTIVE, "after maintenance")
		c.Lead()
		want(30*time.Second, metapb.Server_INACTIVE, "after maintenance, under the next leader")
	})
}
