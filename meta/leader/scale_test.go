package leader_test

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/monitoring/health"
)

// allocations measures work without a clock: reading a file's record allocates several times.
func allocations(work func()) uint64 {
	var before, after runtime.MemStats
	synctest.Wait()
	runtime.ReadMemStats(&before)
	work()
	runtime.ReadMemStats(&after)
	return after.Mallocs - before.Mallocs
}

func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

// requests returns what must not get more expensive as the cluster gets more files.
func requests(t *testing.T, c *metatest.Cluster) map[string]func() {
	ctx, l := t.Context(), c.Leader()
	return map[string]func(){
		"Status": func() { must(l.Status(ctx, &metapb.StatusRequest{Clients: true})) },
		"Lookup": func() { must(l.Lookup(ctx, &metapb.LookupRequest{Path: "/f"})) },
		"a page": func() { must(l.List(ctx, &metapb.ListRequest{Path: "/", Recursive: true, Limit: 1})) },
		"open and allocate": func() {
			v := c.Client('a', 1).Open("/f")
			v.Reconcile()
			v.Allocate(1)
		},
	}
}

func expectSameWork(t *testing.T, work map[string]func(), files uint64, grow func()) {
	t.Helper()
	before := map[string]uint64{}
	for name, do := range work {
		before[name] = allocations(do)
	}
	grow()
	for name, do := range work {
		if after := allocations(do); after > 2*before[name]+files/2 {
			t.Errorf("%s: %d allocations, and %d with %d more files", name, before[name], after, files)
		}
	}
}

func TestNothingVisitsSmallFiles(t *testing.T) {
	const files = 5000
	play(t, 3, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		work := requests(t, c)
		work["3 idle seconds"] = func() { time.Sleep(3 * time.Second) }
		work["volumes"] = func() {
			if n := len(must(c.Leader().List(t.Context(), &metapb.ListRequest{Path: "/", Recursive: true, Volumes: true})).Files); n != 1 {
				t.Errorf("%d volumes", n)
			}
		}
		expectSameWork(t, work, files, func() {
			c.DoMany(files, func(i int) *fsmpb.Command {
				return &fsmpb.Command{Command: &fsmpb.Command_MakeInode{MakeInode: &fsmpb.MakeInode{Folder: fsm.Root, Name: fmt.Sprint("w", i)}}}
			})
		})
		if n := wellbeing(t, c).Files; n != files+1 {
			t.Errorf("%d files", n)
		}
	})
}

func createVolumes(c *metatest.Cluster, n int) {
	c.DoMany(n, func(i int) *fsmpb.Command {
		return &fsmpb.Command{Command: &fsmpb.Command_Create{Create: &fsmpb.CreateNode{Path: fmt.Sprint("/w", i), Size: 1 << 30,
			Attributes: &fsmpb.Attributes{Norm: 3, Min: 2}}}}
	})
}

func TestNoRequestVisitsManyVolumes(t *testing.T) {
	const volumes = 3000
	play(t, 3, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		expectSameWork(t, requests(t, c), volumes, func() {
			createVolumes(c, volumes)
			wellbeing(t, c) // starts the survey; in virtual time, no other becomes due
		})
	})
}

func TestTheSurveyOfALargeClusterFindsItsProblems(t *testing.T) {
	const volumes = 1100
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		v := c.Client('a', 1).Open("/f")
		v.Reconcile()
		v.Allocate(2)
		createVolumes(c, volumes)
		// This request starts the first survey, which may end before the reply is complete.
		if got := wellbeing(t, c).Health; got != health.Unknown && got != health.Healthy {
			t.Errorf("during the first survey the cluster is %v", got)
		}
		synctest.Wait()
		if got := wellbeing(t, c); got.Health != health.Healthy || got.Clients != 1 {
			t.Errorf("%v with %d clients: %v", got.Health, got.Clients, got.Conditions)
		}
		s[0].Stop()
		time.Sleep(10 * time.Second)
		got, counts := wellbeing(t, c), map[string]int{}
		for _, condition := range got.Conditions {
			counts[condition.Code] += int(condition.Count)
		}
		if got.Degraded != 2 || counts["chunks-degraded"] != 1 || counts["placement"] != 1 {
			t.Errorf("%d degraded chunks, conditions %v", got.Degraded, counts)
		}
		synctest.Wait()
		s[0].Start()
		for range 3 { // no time passes, so only the server's return can start a survey
			synctest.Wait()
			got = wellbeing(t, c)
		}
		if got.Degraded != 0 {
			t.Errorf("%d degraded chunks after the server has returned", got.Degraded)
		}
	})
}
