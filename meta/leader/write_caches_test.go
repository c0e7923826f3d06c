package leader_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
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
			{"older holder", off, &metapb.Held{}, metapb.FileInfo_CACHE_IGNORED, true},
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
