package leader_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// Each chunk counts in one state, whatever happens to the servers with its copies.
func TestEachChunkIsInOneState(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		v.Allocate(4)
		v.Reconcile()
		stalled := uint32(0)
		after := func(d time.Duration, want *metapb.ChunkStates) {
			t.Helper()
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
				if _, err := c.Leader().Renew(t.Context(), &metapb.RenewRequest{Client: v.ID,
					Held: []*metapb.Held{{File: v.File, Epoch: v.Epoch, StalledMs: stalled}}}); err != nil {
					t.Fatal(err)
				}
			}
			if got := wellbeing(t, c).States; !proto.Equal(got, want) {
				t.Errorf("%v, want %v", got, want)
			}
		}
		after(time.Second, &metapb.ChunkStates{Healthy: 4})
		s[1].Stop()
		after(7*time.Second, &metapb.ChunkStates{Standby: 4})
		if _, err := v.Drop(s[1].ID); err != nil { // of the first chunk, which is watched from now on
			t.Fatal(err)
		}
		after(2*time.Second, &metapb.ChunkStates{Standby: 4})
		after(6*time.Minute, &metapb.ChunkStates{Urgent: 4})
		s[2].Stop()
		after(7*time.Second, &metapb.ChunkStates{Blocked: 4})
		stalled = 7000
		after(2*time.Second, &metapb.ChunkStates{Pending: 4})
		s[0].Stop()
		after(7*time.Second, &metapb.ChunkStates{Offline: 4})
		stalled = 0
		for _, server := range s {
			server.Start()
		}
		after(time.Minute, &metapb.ChunkStates{Healthy: 4})
	})
}

// Copies that are too many are shown until they are gone.
func TestSuperfluousCopiesAreShown(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		v.Reconcile()
		v.Allocate(4)
		leave(t, c, v)
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		counted := make(chan struct{})
		c.Before = func(cmd *fsmpb.Command) { // recovery drops no copy before they are counted
			if cmd.GetSetAttributes() == nil {
				<-counted
			}
		}
		for range 2 { // the second search is due while recovery is busy with the first
			if _, err := c.Leader().SetAttributes(context.Background(),
				&metapb.SetAttributesRequest{Path: "/f", Attributes: &metapb.Attributes{ReplicasNorm: 2, ReplicasMin: 1}}); err != nil {
				t.Error(err)
			}
			time.Sleep(1500 * time.Millisecond)
		}
		if n := wellbeing(t, c).States; n.Overcommitted != 4 || n.Healthy != 0 {
			t.Errorf("with a copy too many: %v", n)
		}
		close(counted)
		for range 100 {
			if n := wellbeing(t, c).States; n.Overcommitted+n.Deleting+n.Healthy != 4 {
				t.Fatalf("%v", n)
			}
			time.Sleep(100 * time.Millisecond)
		}
		if n := wellbeing(t, c).States; n.Healthy != 4 {
			t.Errorf("at the end: %v", n)
		}
	})
}

// Nobody deletes the stale replicas of a dropped server, so its chunks must not wait for that.
func TestChunksAreHealthyAfterTheirServerIsDropped(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		v.Reconcile()
		v.Allocate(4)
		leave(t, c, v)
		c.Add("d")
		s[0].Stop()
		time.Sleep(10 * time.Second)
		drop := &metapb.RemoveServersRequest{Ids: []uint32{s[0].ID}, Action: metapb.RemoveServersRequest_FORCE}
		if _, err := c.Leader().RemoveServers(t.Context(), drop); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute) // the records of former members remain until mds.wd.offline_tout
		if got, want := wellbeing(t, c).States, (&metapb.ChunkStates{Healthy: 4}); !proto.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
	})
}
