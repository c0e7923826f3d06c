package admin

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/metapb"
)

func TestDisablingACacheWaitsUntilItIsFlushed(t *testing.T) {
	const pending, applied = metapb.FileInfo_CACHE_PENDING, metapb.FileInfo_CACHE_APPLIED
	for name, test := range map[string]struct {
		later *metapb.FileInfo // the state after 10 s
		takes time.Duration
		says  string
	}{
		"flushed":       {&metapb.FileInfo{Holder: "a", CacheState: applied}, 10 * time.Second, ""},
		"old holder":    {&metapb.FileInfo{Holder: "a", CacheState: metapb.FileInfo_CACHE_IGNORED}, 10 * time.Second, ""},
		"slow":          {&metapb.FileInfo{Holder: "a", HolderHost: "h", CacheState: pending}, time.Minute, "on h has not flushed v yet"},
		"later holder":  {&metapb.FileInfo{Holder: "b", HolderHost: "g", Epoch: 2, CacheState: pending}, time.Minute, "on g has not flushed v yet"},
		"expired lease": {&metapb.FileInfo{CacheState: pending}, time.Minute, "v was not closed cleanly"},
	} {
		synctest.Test(t, func(t *testing.T) {
			start, first := time.Now(), &metapb.FileInfo{Path: "/v", Holder: "a", CacheState: pending}
			test.later.Path = first.Path
			_, err := awaitWriteCache(t.Context(), first, start.Add(time.Minute), func() (*metapb.FileInfo, error) {
				if time.Since(start) < 10*time.Second {
					return first, nil
				}
				return test.later, nil
			})
			if time.Since(start) != test.takes || (err == nil) != (test.says == "") || err != nil && !strings.Contains(err.Error(), test.says) {
				t.Errorf("%s: after %v: %v", name, time.Since(start), err)
			}
		})
	}
}
