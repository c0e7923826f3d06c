package leader_test

import (
	"testing"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metatest"
)

// openResource opens a volume that needs two replicas, and that belongs to the HA resource "r".
func openResource(c *metatest.Cluster) *metatest.Volume {
	c.Create("/held", 2, 2)
	for _, id := range []string{"m", "n"} {
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_SetServingNode{SetServingNode: &fsmpb.SetServingNode{Id: id, Settings: &fsmpb.NodeSettings{Name: id}}}})
	}
	c.Do(&fsmpb.Command{Command: &fsmpb.Command_SetResource{SetResource: &fsmpb.SetResource{Name: "r", Create: true,
		Settings: &fsmpb.ResourceSettings{Parts: []*fsmpb.Part{{Kind: fsm.VolumePart, Name: "/held"}}}}}})
	v := c.Client('a', 1).Open("/held")
	v.Reconcile()
	v.Allocate(1)
	return v
}

func complaintDrops(t *testing.T, v *metatest.Volume, s *metatest.Server) bool {
	t.Helper()
	reply, err := v.Complain(s.ID)
	if err != nil {
		t.Fatal(err)
	}
	return len(reply.Dropped) > 0
}

// Otherwise a slow failover would leave the only replica on the host that is cut off.
func TestAChunkKeepsItsMinimumUntilItsResourceHasLeft(t *testing.T) {
	play(t, 2, func(t *testing.T, c *metatest.Cluster, servers []*metatest.Server) {
		v := openResource(c)
		c.Leader().KeepReplicas([]string{"r"})
		for second := range 12 {
			if complaintDrops(t, v, servers[1]) {
				t.Fatalf("the replica was dropped after %d s", second)
			}
			time.Sleep(time.Second)
		}
		if c.Leader().KeepReplicas(nil); !complaintDrops(t, v, servers[1]) {
			t.Error("the replica is kept although nothing fails over")
		}
	})
}

// After a handover, the cut-off holder and its own chunk server can find the leader first.
func TestAChunkKeepsItsMinimumUntilItsServersCanHaveFoundANewLeader(t *testing.T) {
	play(t, 2, func(t *testing.T, c *metatest.Cluster, servers []*metatest.Server) {
		v := openResource(c)
		servers[1].Stop()
		c.Lead()
		time.Sleep(2 * time.Second)
		if complaintDrops(t, v, servers[1]) {
			t.Fatal("the replica was dropped at once")
		}
		time.Sleep(3 * time.Second)
		if !complaintDrops(t, v, servers[1]) {
			t.Error("the replica of a server that is down is kept")
		}
	})
}
