package leader_test

import (
	"testing"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

func TestAVolumeIsUnknownForAsLongAsTheCluster(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, s []*metatest.Server) {
		want := func(when string, want bool) {
			all := lookup(t, c, "/f").Conditions
			volume, cluster := len(all) > 0 && all[0].Severity == metapb.Condition_UNKNOWN, wellbeing(t, c).Health == metapb.Condition_UNKNOWN
			if volume != want || cluster != want {
				t.Errorf("%s: the cluster is unknown: %v; the volume has %v", when, cluster, all)
			}
		}
		s[0].Stop()
		c.Lead()
		want("before a server has reconnected", true)
		s[0].Start()
		time.Sleep(900 * time.Millisecond)
		want("afterward", false)
	})
}
