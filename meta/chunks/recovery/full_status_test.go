package recovery_test

import (
	"slices"
	"testing"
	"time"

	"pstorage/meta/metapb"
)

func TestAFullClusterIsBlockedOnlyIfNewChunksFail(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		for i, want := range []metapb.Condition_Severity{metapb.Condition_DEGRADED, metapb.Condition_BLOCKED} {
			c.s[i].SetFree(0)
			time.Sleep(3 * time.Second) // for a heartbeat
			_, err := c.v.TryAllocate(chunks + i + 1)
			all := c.status(t).Conditions
			found := slices.ContainsFunc(all, func(c *metapb.Condition) bool { return c.Code == "room-scarce" && c.Severity == want })
			if !found || (err != nil) != (want == metapb.Condition_BLOCKED) {
				t.Errorf("with %d full servers, an allocation returns %v, and the conditions are %v", i+1, err, all)
			}
		}
	})
}
