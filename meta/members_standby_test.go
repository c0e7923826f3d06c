package meta

import (
	"slices"
	"testing"

	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
)

func (c *servers) joinAsStandby() {
	c.t.Helper()
	i := c.place()
	if _, err := Join(within(c.t), c.dirs[i], JoinOptions{Cluster: "pcs1", Address: c.address[i], MDS: c.addresses(), Standby: true}); err != nil {
		c.t.Fatal(err)
	}
	c.start(i)
}

// awaitStates waits until the leader lists these states, in the order of the IDs, and returns the
// servers.
func (c *servers) awaitStates(want ...metapb.Mds_State) (all []*metapb.Mds) {
	c.t.Helper()
	m := c.client()
	await(c.t, "the metadata servers have the expected states", func() bool {
		status, _ := m.Status(within(c.t), &metapb.StatusRequest{})
		all = status.GetMds()
		return slices.EqualFunc(all, want, func(s *metapb.Mds, state metapb.Mds_State) bool { return s.State == state })
	})
	return all
}

func TestAStandbyTakesTheVoteOfARemovedServer(t *testing.T) {
	effort.Slow(t)
	const avail, standby, down = metapb.Mds_AVAIL, metapb.Mds_STANDBY, metapb.Mds_UNAVAIL
	c := found(t, 1)
	c.joinAsStandby()
	c.awaitStates(avail, standby)
	c.joinAsStandby()
	c.awaitStates(avail, avail, avail)
	c.joinAsStandby()
	c.joinAsStandby()
	c.awaitStates(avail, avail, avail, standby, standby)

	c.stop(0)
	c.stop(3)
	if all := c.awaitStates(down, avail, avail, down, standby); !all[0].Votes() || all[3].Votes() {
		t.Errorf("got %v", all)
	}
	if reply, err := c.running[1].members(); err != nil || len(reply.NonvoterAddresses) != 2 || reply.Nonvoter {
		t.Errorf("a voter replies %v, %v", reply, err)
	}
	if _, err := c.client().RemoveMds(within(t), &metapb.RemoveMdsRequest{Id: 1}); err != nil {
		t.Fatal(err)
	}
	c.awaitStates(avail, avail, down, avail)
	c.stop(c.leader())
	c.create("/after")
}
