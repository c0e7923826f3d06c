package leader_test

import (
	"context"
	"maps"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/monitoring/health"
)

func spaceOf(t *testing.T, c *metatest.Cluster, files ...uint64) []*metapb.FileSpace {
	t.Helper()
	r, err := c.Leader().Space(context.Background(), &metapb.SpaceRequest{Files: files})
	if err != nil {
		t.Fatal(err)
	}
	return r.Files
}

func TestSpaceIsWhatServersCanTakeOfAFileWithItsReplicas(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		two := c.Create("/two", 2, 1)
		for i, server := range s {
			server.SetFree(uint64(i+1) << 40)
		}
		time.Sleep(3 * time.Second)
		v := c.Client('a', 1).Open("/f")
		v.Allocate(3)
		time.Sleep(3 * time.Second)
		const used = 3 * metatest.ReplicaBytes
		got := spaceOf(t, c, v.File, 12345, two.Id)
		if len(got) != 2 || got[0].File != v.File || got[1].File != two.Id {
			t.Fatalf("%v", got)
		}
		if got[0].Used != used || got[0].Available != 1<<40-used {
			t.Errorf("three replicas: %v", got[0])
		}
		if got[1].Used != 0 || got[1].Available != 3<<40-2*used {
			t.Errorf("two replicas: %v", got[1])
		}
	})
}

func TestUsedSpaceIncludesTheChunksFromBeforeARollback(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		a := newHolder(t, c, 'a', "/f")
		a.Allocate(3)
		snapshot := taken(t, c, 1, "/f")
		a.shut(t, true)
		time.Sleep(3 * time.Second)
		now := switchTo(t, c, snapshot, a.File, codes.OK)
		if got := spaceOf(t, c, now.Id); len(got) != 1 || got[0].Used != 3*metatest.ReplicaBytes {
			t.Errorf("three chunks were written before the rollback: %v", got)
		}
		if in, err := c.Leader().FindInode(context.Background(), &metapb.FindInodeRequest{Id: now.Id}); in.GetSpace() != 3*metatest.ReplicaBytes {
			t.Errorf("a mount sees %v, %v", in, err)
		}
	})
}

func TestSpaceIsNotToldWhileAServerMayComeBack(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		f := c.Client('a', 1).Open("/f").File
		time.Sleep(3 * time.Second)
		all := spaceOf(t, c, f)
		if len(all) != 1 {
			t.Fatal("it is not known with all servers up")
		}
		s[2].Stop()
		time.Sleep(time.Minute)
		if got := spaceOf(t, c, f); len(got) != 0 {
			t.Errorf("one is away for a minute: %v", got)
		}
		time.Sleep(5 * time.Minute)
		if got := spaceOf(t, c, f); len(got) != 1 || got[0].Available != all[0].Available*2/3 {
			t.Errorf("one of three is offline: %v, before %v", got, all)
		}
		c.Lead()
		if got := spaceOf(t, c, f); len(got) != 0 {
			t.Errorf("a new leader has heard of nobody, and says %v", got)
		}
	})
}

// Three servers with a replica each, and one disk under all of them: a third of it is what fits.
func TestAllocatableIsWhatFitsWithAllCopies(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		for i, server := range s {
			server.SetFree(uint64(i+2) << 40)
		}
		time.Sleep(3 * time.Second)
		allocatable := func(want uint64) {
			t.Helper()
			if got := wellbeing(t, c).Allocatable; got.GetAvailable() != want {
				t.Errorf("%v, want %d", got, want)
			}
		}
		allocatable(2 << 40)
		for _, server := range s {
			server.SetFree(3 << 40)
			server.SetDisk(7)
		}
		time.Sleep(3 * time.Second)
		allocatable(1 << 40)
		for _, server := range s {
			server.SetFree(0)
		}
		time.Sleep(3 * time.Second)
		allocatable(0)
		if s := wellbeing(t, c); s.Health != health.Blocked {
			t.Errorf("nothing fits, and the cluster is %v", s.Health)
		}
		c.Lead()
		if got := wellbeing(t, c).Allocatable; got != nil {
			t.Errorf("a new leader has heard of nobody, and says %v", got)
		}
	})
}

// The administrator's guide has the case: racks of 10, 20, 30, 100 and 100 TB, and three copies.
func TestSpaceIsToldByTierAndFailureDomain(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		for i, tb := range []uint64{10, 20, 30, 100, 100} {
			for host := range 2 {
				s := c.AddAt(string(rune('a'+2*i+host)), "0.0."+string(rune('1'+i)), uint32(host))
				s.SetFree(tb << 40 / 2)
			}
		}
		if _, err := c.Leader().SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/",
			Attributes: &metapb.Attributes{FailureDomain: "rack", ReplicasNorm: 3, ReplicasMin: 2}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		s := wellbeing(t, c)
		if s.Allocatable.GetAvailable() != 60<<40 || s.Replication.GetNorm() != 3 || s.Replication.GetLimit() != 2 || s.Replication.GetMost() != 5 {
			t.Errorf("%v, %v", s.Allocatable, s.Replication)
		}
		got := map[string]uint64{}
		for _, r := range s.Rooms {
			name := r.Domain
			if r.Tier != nil {
				name = "tier " + string(rune('0'+*r.Tier))
			}
			got[name] = r.Available >> 40
		}
		want := map[string]uint64{"disk": 86, "host": 86, "rack": 60, "row": 0, "room": 0, "tier 0": 30, "tier 1": 30}
		if !maps.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
	})
}
