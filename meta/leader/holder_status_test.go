package leader_test

import (
	"slices"
	"testing"
	"time"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/monitoring/health"
)

// holderStatus returns the host that the status shows as the holder of /f, and whether it reports a
// front end as down.
func holderStatus(t *testing.T, c *metatest.Cluster) (host string, down bool) {
	t.Helper()
	time.Sleep(2 * time.Second) // the status is cached for a second
	f, err := c.Leader().Lookup(t.Context(), &metapb.LookupRequest{Path: "/f"})
	if err != nil {
		t.Fatal(err)
	}
	return f.HolderHost, slices.ContainsFunc(wellbeing(t, c).Conditions, func(c *metapb.Condition) bool { return c.Code == "front-end-gone" })
}

func TestADeadHolderIsReportedUntilItsSuccessorIsRecorded(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		checks := 0
		expect := func(when, wantHost string, wantDown bool) func(*fsmpb.Command) {
			return func(cmd *fsmpb.Command) {
				if cmd.GetGrant().GetHolder().GetHost() != "client-b" {
					return
				}
				checks++
				if host, down := holderStatus(t, c); host != wantHost || down != wantDown {
					t.Errorf("%s the grant is recorded: holder %q, front end down: %v", when, host, down)
				}
			}
		}
		c.Before, c.After = expect("before", "", true), expect("after", "client-b", false)
		c.Client('a', 1).Open("/f").Reconcile()
		time.Sleep(leader.LeaseTime)
		c.Client('b', 1).Open("/f")
		if checks != 2 {
			t.Fatalf("%d checks during the grant", checks)
		}
		time.Sleep(leader.LeaseTime)
		if host, down := holderStatus(t, c); host != "" || !down {
			t.Errorf("without renewals: holder %q, front end down: %v", host, down)
		}
	})
}

func volumeConditions(t *testing.T, c *metatest.Cluster) []*metapb.Condition {
	t.Helper()
	f, err := c.Leader().Lookup(t.Context(), &metapb.LookupRequest{Path: "/f"})
	if err != nil {
		t.Fatal(err)
	}
	return f.Conditions
}

func TestANewLeaderIsNotHealthyUntilTheHoldersHaveReconnected(t *testing.T) {
	for alive, want := range map[bool]health.Severity{true: health.Healthy, false: health.Degraded} {
		play(t, 3, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
			v := c.Client('a', 1).Open("/f")
			v.Reconcile()
			c.Depose()
			c.Lead()
			time.Sleep(leader.LeaseTime / 2)
			if s := wellbeing(t, c); s.Health != health.Unknown || len(s.Conditions) != 1 || s.Conditions[0].Kind != health.Volume {
				t.Errorf("before a renewal: %v, %v", s.Health, s.Conditions)
			}
			if alive {
				before := volumeConditions(t, c)
				if _, err := v.Renew(); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Millisecond)
				if after := volumeConditions(t, c); len(before) == 0 || len(after) > 0 {
					t.Errorf("the volume has %v before the renewal, and %v after it", before, after)
				}
			}
			time.Sleep(leader.LeaseTime / 2)
			if s := wellbeing(t, c); s.Health != want {
				t.Errorf("holder alive: %v: %v, %v", alive, s.Health, s.Conditions)
			}
		})
	}
}

func TestADeadHolderIsReportedWhileItsVolumeIsBeingDeleted(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		reported := false
		c.Before = func(cmd *fsmpb.Command) {
			if cmd.GetRemove() != nil {
				_, reported = holderStatus(t, c)
			}
		}
		c.Client('a', 1).Open("/f").Reconcile()
		time.Sleep(leader.LeaseTime)
		if _, err := c.Leader().Remove(t.Context(), &metapb.RemoveRequest{Path: "/f"}); err != nil || !reported {
			t.Errorf("reported: %v; deletion: %v", reported, err)
		}
	})
}

func TestAPendingGrantDoesNotCountAsContactWithTheHolder(t *testing.T) {
	play(t, 3, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		c.Client('a', 1).Open("/f").Reconcile()
		c.Depose()
		c.Lead()
		var conditions []*metapb.Condition
		c.Before = func(cmd *fsmpb.Command) {
			if cmd.GetGrant() != nil {
				time.Sleep(2 * time.Second)
				conditions = volumeConditions(t, c)
			}
		}
		c.Client('a', 2).Open("/f")
		if len(conditions) != 1 || conditions[0].Code != "leader-changed" {
			t.Errorf("during the grant: %v", conditions)
		}
	})
}
