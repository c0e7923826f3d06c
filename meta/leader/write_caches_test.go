package leader_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/scrubpb"
)

func TestTheLeaderTracksWriteCaches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := metatest.New(t)
		defer c.Close()
		l := c.Lead()
		c.Create("/v", 1, 1)
		v := c.Client('a', 1).Open("/v")
		on, off := new(uint32(metapb.WriteCacheOn)), new(uint32(metapb.WriteCacheOff))
		for _, step := range []struct {
			name    string
			set     *uint32
			renewal *metapb.Held
			state   metapb.FileInfo_CacheState
			warns   bool
		}{
			{"never flushed", on, &metapb.Held{WriteCache: on, NeverFlushed: true}, metapb.FileInfo_CACHE_APPLIED, true},
			{"being disabled", off, &metapb.Held{WriteCache: on}, metapb.FileInfo_CACHE_PENDING, false},
			{"disabled", off, &metapb.Held{WriteCache: off}, metapb.FileInfo_CACHE_APPLIED, false},
			{"being enabled", on, &metapb.Held{WriteCache: off}, metapb.FileInfo_CACHE_APPLIED, false},
			{"outdated confirmation", off, nil, metapb.FileInfo_CACHE_PENDING, false},
		} {
			_, err := l.SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/v", Attributes: &metapb.Attributes{WriteCache: *step.set}})
			if h := step.renewal; err == nil && h != nil {
				h.File, h.Epoch = v.File, v.Epoch
				_, err = l.Renew(t.Context(), &metapb.RenewRequest{Client: v.ID, Held: []*metapb.Held{h}})
			}
			if err != nil {
				t.Fatal(err)
			}
			f, err := l.Lookup(t.Context(), &metapb.LookupRequest{Path: "/v"})
			warns := slices.ContainsFunc(wellbeing(t, c).Conditions, func(c *metapb.Condition) bool { return c.Code == "writes-not-durable" })
			if err != nil || f.CacheState != step.state || warns != step.warns {
				t.Errorf("%s: state %v, warning %v, error %v", step.name, f.GetCacheState(), warns, err)
			}
		}
	})
}

func TestTheCacheOfAnAbsentHolderIsPendingUntilASuccessorHasFlushed(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		c.Client('a', 1).Open("/f").Allocate(1)
		want := func(when string, want metapb.FileInfo_CacheState) {
			if got := lookup(t, c, "/f").CacheState; got != want {
				t.Errorf("%s: %v, want %v", when, got, want)
			}
		}
		time.Sleep(2 * leader.LeaseTime)
		setWriteCache(t, c, "/f", metapb.WriteCacheOff)
		want("after the lease has expired", metapb.FileInfo_CACHE_PENDING)
		v := c.Client('b', 1).Open("/f")
		want("with a new holder", metapb.FileInfo_CACHE_PENDING)
		confirmWriteCache(t, c, v, new(uint32(metapb.WriteCacheOff)))
		want("after its confirmation", metapb.FileInfo_CACHE_APPLIED)
	})
}

func setWriteCache(t *testing.T, c *metatest.Cluster, path string, mode uint32) {
	t.Helper()
	if _, err := c.Leader().SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: path, Attributes: &metapb.Attributes{WriteCache: mode}}); err != nil {
		t.Fatal(err)
	}
}

func confirmWriteCache(t *testing.T, c *metatest.Cluster, v *metatest.Volume, enforced *uint32) {
	t.Helper()
	held := []*metapb.Held{{File: v.File, Epoch: v.Epoch, WriteCache: enforced}}
	if _, err := c.Leader().Renew(t.Context(), &metapb.RenewRequest{Client: v.ID, Held: held}); err != nil {
		t.Fatal(err)
	}
}

// addLUN returns the path of a LUN of a new target.
func addLUN(c *metatest.Cluster, started bool) string {
	target := c.Do(&fsmpb.Command{Command: &fsmpb.Command_CreateTarget{CreateTarget: &fsmpb.CreateTarget{
		Target: &fsmpb.Target{Name: "t", Portals: []*fsmpb.Portal{{Address: "10.0.0.1"}}, Host: "here"}}}}).(*fsmpb.Target)
	target = c.Do(&fsmpb.Command{Command: &fsmpb.Command_AddLun{AddLun: &fsmpb.AddLun{Name: target.Name,
		Revision: target.Revision, Number: 1, Size: 1 << 30}}}).(*fsmpb.Target)
	target.Enabled = started
	c.Do(&fsmpb.Command{Command: &fsmpb.Command_SetTarget{SetTarget: &fsmpb.SetTarget{Revision: target.Revision, Target: target}}})
	return "/iscsi/t/1"
}

func TestLostWritesAreReportedUnlessTheHolderIsKnownToCacheNone(t *testing.T) {
	for name, test := range map[string]struct {
		started  bool
		mode     uint32
		enforced *uint32
		reported bool
	}{
		"durable LUN":    {true, 0, new(uint32(0)), false},
		"cached LUN":     {true, metapb.WriteCacheOn, new(uint32(metapb.WriteCacheOn)), true},
		"old target":     {true, 0, nil, true},
		"not flushed":    {true, 0, new(uint32(metapb.WriteCacheOn)), true},
		"other client":   {false, 0, new(uint32(0)), true},
		"cache disabled": {false, metapb.WriteCacheOff, new(uint32(metapb.WriteCacheOff)), false},
	} {
		play(t, 3, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
			path := addLUN(c, test.started)
			if test.mode != 0 {
				setWriteCache(t, c, path, test.mode)
			}
			v := c.Client('a', 1).Open(path)
			v.Reconcile()
			v.Allocate(1)
			confirmWriteCache(t, c, v, test.enforced)
			time.Sleep(2 * leader.RenewEvery)
			l := c.Lead()
			lost := []*fsmpb.FileChanges{{File: v.File, Changes: []*fsmpb.Change{{Version: 1, Lost: true}}}}
			if out, err := l.Alter(t.Context(), lost); err != nil || out[0].Err != nil {
				t.Fatal(out, err)
			}
			reported := func() bool {
				return slices.ContainsFunc(wellbeing(t, c).Conditions, func(c *metapb.Condition) bool { return c.Code == "writes-lost" })
			}
			if reported() != test.reported {
				t.Errorf("%s: reported %v", name, reported())
			}
			if _, err := l.Scrubs().AcknowledgeLoss(t.Context(), &scrubpb.Selection{Path: "/"}); err != nil || reported() {
				t.Errorf("%s: after the acknowledgment: %v, reported %v", name, err, reported())
			}
		})
	}
}

func TestAPromiseEndsWithItsRetractionOrWithAHolderThatIsTooOld(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		path := addLUN(c, true)
		v := c.Client('a', 1).Open(path)
		v.Reconcile()
		want := func(when string, want bool) {
			t.Helper()
			err := c.Lead().View(func(view *fsm.View) error {
				if got := view.LostWrites().NoneCached(v.File, view.Node(v.File)); got != want {
					t.Errorf("%s: none cached is %v", when, got)
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		report := func(number uint64) {
			held := []*metapb.Held{{File: v.File, Epoch: v.Epoch, WriteCache: new(uint32(0)), Promise: &number}}
			if _, err := c.Leader().Renew(t.Context(), &metapb.RenewRequest{Client: v.ID, Held: held}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * leader.RenewEvery)
		}
		report(0)
		want("without a promise", false)
		report(2)
		report(1)
		want("after a promise that its retraction has overtaken", false)
		report(3)
		want("after a promise", true)
		if _, err := c.Leader().Open(t.Context(), &metapb.OpenRequest{Client: c.Client('a', 2).ID, Path: path, KeepsPromise: true}); err != nil {
			t.Fatal(err)
		}
		want("with a successor", true)
		c.Client('a', 3).Open(path)
		want("with a successor that is too old", false)
	})
}
